// Adds partial page updates and keyboard shortcuts. Every button submits a form, so the page also
// works without this script.
const keys = {
  ArrowLeft: "back", h: "back", b: "back", ArrowRight: "forward", l: "forward",
  ".": "failing", n: "recoverable", m: "map", c: "compare",
};

async function show(address, remember) {
  const response = await fetch(address.replace("/?", "/view?"));
  if (!response.ok) return alert(await response.text());
  const old = document.querySelector("main");
  old.outerHTML = await response.text();
  const now = document.querySelector("main").dataset.address;
  if (remember) history.pushState(null, "", now);
  choose(0);
}

function steps() {
  return [...document.querySelectorAll(".next li button")];
}

// Moves the selection, which Enter takes. It starts on the next step of the current path.
function choose(by) {
  const all = steps();
  if (!all.length) return;
  const known = all.findIndex((step) => step.classList.contains("chosen"));
  const first = Math.max(0, all.findIndex((step) => step.hasAttribute("data-on-path")));
  const at = known < 0 ? first : (known + by + all.length) % all.length;
  all.forEach((step, i) => step.classList.toggle("chosen", i === at));
  if (by) all[at].scrollIntoView({ block: "nearest" });
}

document.addEventListener("submit", (event) => {
  if (!event.target.closest("main")) return;
  event.preventDefault();
  const fields = new URLSearchParams(new FormData(event.target));
  if (event.submitter?.name) fields.append(event.submitter.name, event.submitter.value);
  show("/?" + fields, true);
});

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.altKey || event.metaKey || /SELECT|INPUT/.test(event.target.tagName)) return;
  const by = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1 }[event.key];
  const help = document.querySelector("#keys");
  if (by) choose(by);
  else if (event.key === "Enter" && event.target === document.body) {
    document.querySelector(".next .chosen")?.click();
  } else if (event.key === "?") help.open = !help.open;
  else if (event.key === "/") document.querySelector("[name=find]").focus();
  else if (event.key === "y") navigator.clipboard?.writeText(location.href);
  else if (keys[event.key]) document.querySelector(`[data-key=${keys[event.key]}]`)?.click();
  else return;
  event.preventDefault();
});

// Uploads a trace file. The server validates it.
document.querySelector("#file").addEventListener("change", async (event) => {
  const response = await fetch("/open", { method: "POST", body: event.target.files[0] });
  event.target.value = "";
  response.ok ? location.assign(await response.text()) : alert(await response.text());
});

addEventListener("change", (event) => event.target.name === "to" && event.target.form.requestSubmit());
addEventListener("popstate", () => show(location.pathname + location.search, false));
choose(0);
