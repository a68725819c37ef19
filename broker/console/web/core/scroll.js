/** Another page begins at its top. On the way back, a page is where it was left. */

/** Where pages were left, by their addresses. @type {Map<string, number>} */
const left = new Map();
const KEPT = 50;

/** @returns {() => void}  to be called when another page is shown */
export function keepScroll() {
  history.scrollRestoration = 'manual';
  let address = location.hash;
  let isBack = false;
  // Not every browser tells; there, pages begin at their top.
  /** @type {any} */ (globalThis).navigation?.addEventListener('navigate', (/** @type {any} */ event) => {
    isBack = event.navigationType === 'traverse';
    left.delete(address);
    left.set(address, scrollY);
    if (left.size > KEPT) left.delete([...left.keys()][0]);
  });
  return () => {
    address = location.hash;
    const wanted = isBack ? (left.get(address) ?? 0) : 0;
    // The page is drawn in the next frame; only then it is as long as it was.
    requestAnimationFrame(() =>
      requestAnimationFrame(() => {
        scrollTo(0, wanted);
        // On a small window, the pages stand in a line that can be longer than the window.
        document.querySelector('nav [aria-current=page]')?.scrollIntoView({ block: 'nearest', inline: 'nearest' });
      }),
    );
  };
}
