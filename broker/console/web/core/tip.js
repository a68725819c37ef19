/** Shows the text of `data-tip` beside the element that has the pointer or the focus. */

const GAP = 6;

const tip = document.createElement('div');
tip.className = 'tip';
tip.popover = 'manual';
tip.setAttribute('aria-hidden', 'true'); // readers of the screen get the text from the element itself
/** @type {Element | null} */
let owner = null;

/** @param {Event} event */
function show(event) {
  const target = event.target instanceof Element ? event.target.closest('[data-tip]') : null;
  if (target === owner) return;
  hide();
  if (!target) return;
  owner = target;
  tip.textContent = target.getAttribute('data-tip');
  // A dialog makes all else inert, so the tip has to stand in it.
  (target.closest('dialog') ?? document.body).append(tip);
  tip.showPopover();
  const at = target.getBoundingClientRect();
  const left = Math.min(at.left, innerWidth - tip.offsetWidth - GAP);
  const below = at.bottom + GAP + tip.offsetHeight < innerHeight;
  tip.style.left = `${Math.max(GAP, left)}px`;
  tip.style.top = `${below ? at.bottom + GAP : at.top - GAP - tip.offsetHeight}px`;
}

function hide() {
  owner = null;
  if (tip.isConnected) {
    tip.hidePopover();
    tip.remove();
  }
}

export function startTips() {
  addEventListener('pointerover', show);
  // A menu that closes moves the focus, and no other popover may open until it has finished.
  addEventListener('focusin', event => setTimeout(() => event.target === document.activeElement && show(event)));
  addEventListener('focusout', hide);
  addEventListener('scroll', hide, true);
  addEventListener('keydown', event => event.key === 'Escape' && hide());
}
