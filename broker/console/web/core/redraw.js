/** One function draws the page. Whatever changes something calls `redraw`, and the next frame shows it. */

let asked = false;
/** @type {() => void} */
let painter = () => {};

/** @param {() => void} paint */
export function drawWith(paint) {
  painter = paint;
}

export function redraw() {
  if (asked) return;
  asked = true;
  requestAnimationFrame(() => {
    asked = false;
    painter();
  });
}
