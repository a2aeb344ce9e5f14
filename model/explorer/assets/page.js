// @ts-check
// Adds playing, dragging, partial page updates, the verdict on a rule, and keyboard shortcuts. Every
// button submits a form, so stepping and editing also work without this script.
import { redraw } from "./motion.js";
import { PLAYER_KEYS, follow, isTaken, isUsable, keepingFocus, stay } from "./player.js";

/** @type {Record<string, string>} */
const KEYS = { ...PLAYER_KEYS, s: "loss", ".": "failing", n: "recoverable", m: "map", c: "compare", y: "copy" };

const FREE_STEP_MS = 700;
const POLL_MS = 100;
const NO_SERVER = "The Explorer does not respond. Start `check explore` again, and then try once more.";

/** Tells the server which tab waits for a verdict. */
const TAB = Math.random().toString(36).slice(2);

/** @param {string} selector */
const one = (selector) => /** @type {HTMLInputElement} */ (document.querySelector(selector));
const bench = () => /** @type {HTMLFormElement} */ (document.querySelector("form.bench"));
const isFree = () => one(".free") !== null;

/** The pending request. A newer one cancels it, which also stops the server's search. */
let pending = new AbortController();
/** The timer for the next step during playback, or 0 while playback is paused. */
let timer = 0;
/** The timer that asks for the verdict on a rule again. */
let poller = 0;
/** The last request for a verdict, or null if this tab waits for none. @type {object | null} */
let asking = null;
/** The timer that takes away a passing message. */
let fader = 0;
/** Whether the user has stopped the playback. If not, a move in free play starts it. */
let isHeld = false;

/** @param {string} text */
function say(text) {
  clearTimeout(fader);
  // The popover that is opened last lies above every open menu.
  one("#status").togglePopover(false);
  one("#status").togglePopover(text !== "");
  one("#status").textContent = text;
}

/**
 * Returns the body of a response. Throws an error whose message is for the user.
 * @param {string} address
 * @param {RequestInit} [options]
 */
async function load(address, options) {
  const unanswered = () => Promise.reject(new Error(options?.signal?.aborted ? "" : NO_SERVER));
  const response = await fetch(address, options).catch(unanswered);
  const text = await response.text().catch(unanswered);
  if (!response.ok) throw new Error(text);
  return text;
}

/** @param {unknown} error */
const messageOf = (error) => /** @type {Error} */ (error).message;

/** @param {string} html */
function parse(html) {
  return /** @type {Element} */ (new DOMParser().parseFromString(html, "text/html").body.firstElementChild);
}

/**
 * Changes `old` to look like `now`. Retained elements keep their focus, drag and open state.
 * @param {ChildNode} old
 * @param {ChildNode} now
 */
function update(old, now) {
  if (old.isEqualNode(now)) return;
  if (!(old instanceof Element && now instanceof Element) || old.tagName !== now.tagName) return old.replaceWith(now);
  // The verdict on the same rules stays, and is not asked for again.
  const isSameVerdict = old.matches(".judged") && old.getAttribute("data-address") === now.getAttribute("data-address");
  if (isSameVerdict && now.parentElement?.closest("main")) return;
  if (old instanceof SVGElement) return old.matches(".lanes") ? redraw(old, now) : old.replaceWith(now);

  const field = old instanceof HTMLInputElement || old instanceof HTMLTextAreaElement ? old : null;
  const wasSet = field?.defaultValue;
  for (const name of old.getAttributeNames()) {
    if (name !== "open" && !now.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of now.attributes) old.setAttribute(name, value);

  const [olds, nows] = [[...old.childNodes], [...now.childNodes]];
  for (const [at, child] of nows.entries()) olds[at] ? update(olds[at], child) : old.append(child);
  for (const child of olds.slice(nows.length)) child.remove();

  // What the user has typed stays, unless the server has new text for the field.
  if (field && wasSet !== field.defaultValue && !field.matches("[type=range]:active")) field.value = field.defaultValue;
}

/**
 * Shows the state of a query. Returns false if the request failed or was superseded.
 * @param {string} query
 * @param {"pushState" | "replaceState"} remember
 */
async function show(query, remember) {
  pending.abort();
  pending = new AbortController();
  const { signal } = pending;
  const slow = setTimeout(say, 400, "Searching… Press Esc to cancel.");
  try {
    const now = parse(await load(`/view?${query}`, { signal }));
    say("");
    keepingFocus(one("main"), () => update(one("main"), now));
  } catch (error) {
    // The slider may have moved ahead. A newer request takes care of it, and of the message.
    if (signal !== pending.signal) return false;
    say(messageOf(error));
    one("[name=to]").value = one("[name=to]").defaultValue;
    return false;
  } finally {
    clearTimeout(slow);
  }
  history[remember](null, "", one("main").dataset.address);
  begin();
  return true;
}

/** @param {Record<string, string>} more */
function fields(more) {
  const entries = [...new FormData(bench())].map(([name, value]) => [name, String(value)]);
  return String(new URLSearchParams({ ...Object.fromEntries(entries), ...more }));
}

/** Initializes the page for a newly loaded state. */
function begin() {
  document.title = one("main").dataset.title ?? document.title;
  one("header h1").textContent = one("main").dataset.heading ?? "";
  one("a.save").setAttribute("href", `/save${one("main").dataset.address?.slice(1)}`);
  one("[name=pick]").value = "";
  if (!one("[name=to]").matches(":active")) one("[name=to]").value = one("[name=to]").defaultValue;
  choose(0);
  follow(bench());
  poll();
  if (one("main").hasAttribute("data-play")) play();
}

/**
 * Asks for the verdict on an edited rule until it is known. The first request starts the search.
 * @param {string} [command]
 */
async function poll(command) {
  clearTimeout(poller);
  const address = one(command ? ".judged" : ".judged.running")?.dataset.address;
  if (!address) return stopWaiting();

  const mine = {};
  asking = mine;
  const verdict = await load(`${address}&tab=${TAB}&search=${command ?? ""}`).then(parse, (error) => failed(address, messageOf(error)));
  if (asking !== mine) return;
  keepingFocus(one("main"), () => update(one(".judged"), verdict));
  poller = setTimeout(poll, POLL_MS);
}

/** Lets the server stop a search that no other tab waits for. */
function stopWaiting() {
  if (asking) fetch(`/verdict?tab=${TAB}&search=cancel`, { keepalive: true }).catch(() => null);
  asking = null;
}

/**
 * Returns what takes the place of a verdict that could not be fetched.
 * @param {string} address
 * @param {string} why
 */
function failed(address, why) {
  const verdict = parse(`<div class="judged failed" role="status"><h2>The search has stopped</h2><p></p>
    <button type="button" data-search="start">Search again</button></div>`);
  verdict.setAttribute("data-address", address);
  verdict.querySelector("p")?.append(why);
  return verdict;
}

/** Schedules the next step. A story leaves time to read the current caption. */
function play() {
  const { valueAsNumber: at, max } = one("[name=to]");
  clearTimeout(timer);
  if (!isFree() && at >= Number(max)) return pause();
  isHeld = false;
  document.body.classList.add("playing");

  const mine = setTimeout(async () => {
    // An idle cluster stays in play, so that it goes on after the user's next move.
    if (one("[data-idle]")) return;
    const isShown = await show(fields(isFree() ? { run: "on" } : { go: String(at + 1) }), "replaceState");
    if (timer !== mine) return;
    if (isShown && !one("[data-waits]")) return play();
    pause();
    // A cluster that waits for the user goes on after the next move.
    isHeld = !isShown;
  }, stay(bench(), isFree() ? FREE_STEP_MS : undefined));
  timer = mine;
}

function pause() {
  clearTimeout(timer);
  isHeld = true;
  timer = 0;
  document.body.classList.remove("playing");
}

/** @param {string} step */
function go(step) {
  pause();
  show(fields({ go: step }), "replaceState");
}

/**
 * Selects the step that Enter will take. The selection starts on the path's next step.
 * @param {number} by
 */
function choose(by) {
  const all = [...document.querySelectorAll(".next li button")];
  if (!all.length) return;
  const known = all.findIndex((step) => step.classList.contains("chosen"));
  const first = Math.max(0, all.findIndex((step) => step.hasAttribute("data-on-path")));
  const at = known < 0 ? first : (known + by + all.length) % all.length;
  for (const step of all) step.classList.toggle("chosen", step === all[at]);
  if (by) reveal(all[at]);
}

/**
 * Moves the focus within the open menu of a broker.
 * @param {number} by
 */
function offer(by) {
  const all = [...one(".offers:popover-open").querySelectorAll("button")];
  const at = all.indexOf(/** @type {HTMLButtonElement} */ (document.activeElement));
  all.at(at < 0 ? Math.min(by, 0) : (at + by) % all.length)?.focus();
}

/** @param {Element} element */
function reveal(element) {
  /** @type {HTMLElement | null} */ (element.closest("[popover]"))?.togglePopover(true);
  element.closest("details")?.setAttribute("open", "");
  element.scrollIntoView({ block: "nearest" });
}

/**
 * Brings into view what a button has asked for.
 * @param {Record<string, string>} asked
 */
function revealResult(asked) {
  // The tools stay open if the result is in them, and otherwise make way for it.
  const tools = one("#tools:popover-open");
  if (!asked.map && !asked.watching && !one(".reply")) tools?.hidePopover();

  const note = one(tools ? ".reply" : "pre.warning");
  const result = (asked.map && one(".map")) || (asked.apply && (one(".mistake") || one(".judged"))) || note;
  if (result) reveal(result);
  else if (asked.play || asked.compare) reveal(one(".told"));

  const mistake = one(".mistake")?.dataset.at;
  if (!mistake) return;
  one("[name=line]").focus();
  one("[name=line]").setSelectionRange(Number(mistake), Number(mistake));
}

async function copyLink() {
  const copied = await navigator.clipboard?.writeText(location.href).then(() => true, () => false);
  const reach = one("[name=own]") ? "It opens in an Explorer that has this trace's file open." : "It opens in any Explorer.";
  say(copied ? `The link is copied. ${reach}` : "Copy the link from the address bar.");
  fader = setTimeout(say, 2500, "");
}

/**
 * Saves the file behind a link. A browser would not say why it cannot.
 * @param {HTMLAnchorElement} link
 */
async function save(link) {
  say("Saving…");
  try {
    const href = URL.createObjectURL(new Blob([await load(link.href)]));
    Object.assign(document.createElement("a"), { href, download: link.download }).click();
    say("");
  } catch (error) {
    say(messageOf(error));
  }
}

/** @param {File} file */
async function openFile(file) {
  one("#refusal").textContent = "";
  try {
    location.assign(await load("/open", { method: "POST", body: file }));
  } catch (error) {
    one("#refusal").textContent = `${file.name}: ${messageOf(error)}`;
    reveal(one("#refusal"));
  }
}

addEventListener("submit", async (event) => {
  if (event.target !== bench()) return say("Searching…");
  event.preventDefault();
  const button = /** @type {HTMLButtonElement | null} */ (event.submitter);
  const goesOn = (!isHeld && button?.closest(".free")) || (button?.name === "run" && one("[data-waits=round]"));
  pause();
  isHeld = !goesOn;
  one(".offers:popover-open")?.hidePopover();

  const asked = button?.name ? { [button.name]: button.value } : {};
  const by = { back: -1, forward: 1 }[button?.dataset.key ?? ""];
  if (by) {
    // Move the slider first, so that repeated presses add up while a response is pending.
    one("[name=to]").stepUp(by);
    asked.go = one("[name=to]").value;
  }
  if (button?.dataset.key === "loss") asked.play = "on";

  if (!(await show(fields(asked), "pushState"))) return;
  // The next round begins only when the user asks for it.
  if (goesOn && !one("[data-waits=round]")) play();
  if (asked.apply) poll("start");
  revealResult(asked);
});

addEventListener("click", (event) => {
  const target = /** @type {HTMLElement} */ (event.target);
  // A broker's menu and a rule apply to the current state, so opening them pauses playback.
  if (target.matches(".broker, .rule :is(textarea, select)")) pause();
  if (target.dataset.search) poll(target.dataset.search);
  if (target.dataset.key === "copy") copyLink();
  if (target instanceof HTMLAnchorElement && target.download) {
    event.preventDefault();
    save(target);
  }
  if (target.dataset.key !== "play" || !bench()) return;

  const { value: at, max } = one("[name=to]");
  if (timer) pause();
  else if (isFree()) play();
  else show(fields(at === max ? { play: "on" } : { go: String(Number(at) + 1) }), "pushState").then((isShown) => isShown && play());
});

addEventListener("input", (event) => {
  if (bench() && event.target === one("[name=to]")) go(one("[name=to]").value);
  if (event.target === one("[name=line]")) pause();
});

addEventListener("change", (event) => {
  const field = /** @type {HTMLInputElement} */ (event.target);
  if (field.matches(".speed") && timer) play();
  field.closest(".config")?.classList.add("outdated");
  // A story comes with its own protocol, so there is nothing more to choose.
  if (field.matches("[name=pick], #menu select:has([label=stories] :checked)")) field.form?.requestSubmit();
  if (field.id !== "file" || !field.files?.length) return;

  openFile(field.files[0]);
  field.value = "";
});

// The focus returns from a panel that closes to the button that opens it.
addEventListener("beforetoggle", (event) => {
  const panel = /** @type {HTMLElement} */ (event.target);
  if (!panel.matches(":popover-open") || !panel.contains(document.activeElement)) return;
  setTimeout(() => isUsable(document.activeElement) || one(`[popovertarget="${panel.id}"]`)?.focus());
}, true);

// By itself, a browser scrolls only as far as the caret, and leaves the rest behind the player.
addEventListener("focusin", ({ target }) => {
  if (target instanceof HTMLTextAreaElement) target.scrollIntoView({ block: "nearest" });
});

// A panel closes when Tab leaves it, or it would cover the control that has the focus.
addEventListener("keydown", ({ key, target }) => {
  const panel = /** @type {HTMLElement | null} */ (/** @type {Element} */ (target).closest(":popover-open"));
  if (key === "Tab" && panel) setTimeout(() => panel.contains(document.activeElement) || panel.togglePopover(false));
});

addEventListener("keydown", (event) => {
  const { key } = event;
  const target = /** @type {HTMLElement} */ (event.target);
  if (!bench()) return;
  if (key === "Escape") return pending.abort();

  const by = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1 }[key];
  if (key === "Enter" && target.matches(".tool input")) one(`[name=${target.getAttribute("name")}] + button`).click();
  else if (key === "Enter" && target.matches("[name=line]")) one(".apply").click();
  else if (isTaken(event)) return;
  else if (by && one(".offers:popover-open")) offer(by);
  else if (by) choose(by);
  else if (key === "Enter") one(".next .chosen")?.click();
  else if (key === "Home" || key === "End") go(key === "Home" ? "0" : one("[name=to]").max);
  else if (key === "?") reveal(one("#keys dl"));
  else if (key === "/" || key === "e") {
    const field = one(key === "/" ? "[name=find]" : "[name=line]");
    reveal(field);
    field.focus();
  } else if (KEYS[key]) one(`button[data-key=${KEYS[key]}]`)?.click();
  else return;
  event.preventDefault();
});

addEventListener("popstate", () => {
  pause();
  if (bench()) show(location.search.slice(1).replace("&play=on", ""), "replaceState");
});
addEventListener("pagehide", stopWaiting);
addEventListener("pageshow", (event) => {
  say("");
  if (event.persisted) poll();
});

if (bench()) {
  // The address that was typed may depend on this server; the page's own opens on any.
  history.replaceState(null, "", one("main").dataset.address);
  begin();
}
if (isFree() && one("[name=to]").max === "0") play();
