// @ts-check
// What the players of the Explorer and of a saved page have in common.

/**
 * Returns how long the current step stays, in milliseconds. A longer caption takes longer to read.
 * @param {Element} bench
 * @param {number} [usual] The time at normal speed, if there is nothing to read.
 */
export function stay(bench, usual) {
  const texts = [...bench.querySelectorAll(".frame:not([hidden]) :is(.caption, .note)")];
  const letters = texts.reduce((sum, text) => sum + (text.textContent ?? "").length, 0);
  const speed = /** @type {HTMLSelectElement} */ (bench.querySelector(".speed"));
  return (usual ?? Math.min(900 + 30 * letters, 7000)) / Number(speed.value);
}

/**
 * Scrolls the list of steps to the current one, and leaves the rest of the page where it is.
 * @param {Element} bench
 */
export function follow(bench) {
  const list = /** @type {HTMLElement} */ (bench.querySelector(".steps"));
  const current = list.querySelector("[aria-current]");
  if (!current) return list.scrollTo({ top: 0 });

  const row = current.getBoundingClientRect();
  const view = list.getBoundingClientRect();
  const margin = row.height + 30;
  if (row.top < view.top + margin) list.scrollTop -= view.top + margin - row.top;
  else if (row.bottom > view.bottom - margin) list.scrollTop += row.bottom - view.bottom + margin;
}

/**
 * Whether an element can have the focus where the user sees it.
 * @param {Element | null | undefined} element
 */
export function isUsable(element) {
  return !!element?.isConnected && !element.matches(":disabled, body") && element.checkVisibility();
}

/**
 * Makes a change to the page. If that takes away the control with the focus, the nearest one gets it.
 * @param {Element} page
 * @param {() => void} change
 */
export function keepingFocus(page, change) {
  const focused = /** @type {HTMLElement} */ (document.activeElement);
  if (!page.contains(focused)) return change();

  const selector = "a[href], button, select, summary, textarea, input, [tabindex]";
  const controls = /** @type {HTMLElement[]} */ ([...page.querySelectorAll(selector)]);
  const place = controls.indexOf(focused);
  const nearest = controls.flatMap((_, distance) => [controls[place - distance], controls[place + distance]]);
  const play = /** @type {HTMLElement | null | undefined} */ (focused.closest(".player")?.querySelector("[data-key=play]"));
  const isByKeyboard = focused.matches(":focus-visible");

  change();
  if (!isUsable(focused)) [play, ...nearest].find(isUsable)?.focus({ preventScroll: !isByKeyboard });
}

/** @type {Record<string, string>} */
export const PLAYER_KEYS = {
  ArrowLeft: "back", h: "back", b: "back", ArrowRight: "forward", l: "forward", p: "play", " ": "play",
};

/**
 * Whether a key is meant for the element that has the focus, or for the browser.
 * @param {KeyboardEvent} event
 */
export function isTaken(event) {
  const target = /** @type {Element} */ (event.target);
  const presses = event.key === "Enter" || event.key === " ";
  const isTyped = target.matches("select, textarea, input:not([type=range])");
  const isPressed = presses && target.matches("a, button, summary");
  return event.ctrlKey || event.altKey || event.metaKey || isTyped || isPressed;
}
