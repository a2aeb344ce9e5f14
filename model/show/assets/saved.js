// @ts-check
// The player of a saved page, which has every step already and shows one at a time.
import { redraw } from "./motion.js";
import { PLAYER_KEYS, follow, isTaken, keepingFocus, stay } from "./player.js";

class Player {
  /** @param {HTMLElement} article */
  constructor(article) {
    this.article = article;
    this.frames = /** @type {HTMLElement[]} */ ([...article.querySelectorAll(".frame")]);
    this.last = this.frames.length - 1;
    this.at = 0;
    this.timer = 0;

    article.addEventListener("click", (event) => this.press(/** @type {Element} */ (event.target)));
    this.part("[name=to]").addEventListener("input", () => this.go(this.part("[name=to]").valueAsNumber));

    // A page opens at the step that was shown when it was saved.
    const saved = Number(this.part("[name=to]").defaultValue);
    if (saved > 0) this.show(saved);
  }

  /** @param {string} selector */
  part(selector) {
    return /** @type {HTMLInputElement} */ (this.article.querySelector(selector));
  }

  /** @param {Element} target */
  press(target) {
    const button = target.closest("button");
    const key = button?.dataset.key;
    if (key === "play" && this.timer) this.pause();
    else if (key === "play" || key === "start") this.play(key === "start" || this.at === this.last ? 0 : this.at + 1);
    else if (key) this.go(this.at + (key === "back" ? -1 : 1));
    else if (button?.name === "go") this.go(Number(button.value));
  }

  /** @param {number} step */
  go(step) {
    this.pause();
    keepingFocus(this.article, () => this.show(step));
    history.replaceState(null, "", `#${this.article.dataset.anchor}${this.at}`);
  }

  /** @param {number} step */
  play(step) {
    this.go(step);
    if (this.at === this.last) return;
    this.article.classList.add("playing");
    this.timer = setTimeout(() => this.play(this.at + 1), stay(this.article));
  }

  pause() {
    clearTimeout(this.timer);
    this.timer = 0;
    this.article.classList.remove("playing");
  }

  /** @param {number} step */
  show(step) {
    const before = this.frames[this.at];
    this.at = Math.max(0, Math.min(step, this.last));
    for (const [at, frame] of this.frames.entries()) frame.hidden = at !== this.at;

    // The new picture takes over from a copy of the old one, so that its parts move.
    const [old, now] = [before, this.frames[this.at]].map((frame) => frame.querySelector(".lanes"));
    if (old && now && old !== now) {
      const copy = /** @type {Element} */ (old.cloneNode(true));
      now.replaceWith(copy);
      redraw(copy, now);
    }

    for (const row of this.article.querySelectorAll(".steps button")) {
      if (row.getAttribute("value") === String(this.at)) row.setAttribute("aria-current", "step");
      else row.removeAttribute("aria-current");
    }
    follow(this.article);

    this.part("[name=to]").valueAsNumber = this.at;
    this.part("[data-key=back]").disabled = this.at === 0;
    this.part("[data-key=forward]").disabled = this.at === this.last;
    this.part(".count").textContent = `step ${this.at} of ${this.last}`;
  }
}

const players = [...document.querySelectorAll("article")].map((article) => new Player(article));

function openAnchor() {
  const [, anchor, step] = location.hash.match(/^#(.*step-)(\d+)$/) ?? [];
  const player = players.find(({ article }) => article.dataset.anchor === anchor);
  player?.show(Number(step));
  player?.article.scrollIntoView();
}

addEventListener("hashchange", openAnchor);
openAnchor();

addEventListener("keydown", (event) => {
  const player = players.find(({ article }) => article.getBoundingClientRect().bottom > innerHeight / 2);
  if (!player || isTaken(event)) return;

  if (event.key === "Home") player.go(0);
  else if (event.key === "End") player.go(player.last);
  else if (PLAYER_KEYS[event.key]) player.part(`button[data-key=${PLAYER_KEYS[event.key]}]`).click();
  else return;
  event.preventDefault();
});
