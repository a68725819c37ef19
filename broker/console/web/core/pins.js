/** Pages that the user has pinned. An address holds the whole state of a page, so a pin also keeps a search. */

import { preference, savePreference } from './preferences.js';
import { redraw } from './redraw.js';
import { me } from './session.js';
import { h } from './view.js';
import { t } from './words.js';
import { icon } from './icons.js';

const MOST = 30;

/** @typedef {{href: string, name: string}} Pin */

/** @returns {Pin[]} */
export function pinned() {
  const [who, pins] = [me(), preference('pins')];
  if (!who || (who.authentication && !who.user) || !Array.isArray(pins)) return [];
  return pins.filter(pin => String(pin?.href).startsWith('#/'));
}

/**
 * The button that pins the page, or unpins it.
 * @param {string} name  under which it stands in the list
 */
export function pinButton(name) {
  const href = location.hash;
  const pins = pinned();
  const on = pins.some(pin => pin.href === href);
  const text = t(on ? 'pin.remove' : 'pin.add');
  return h(
    'button.bare',
    {
      'aria-pressed': String(on),
      'aria-label': text,
      'data-tip': text,
      class: on && 'on',
      disabled: !me(),
      onclick: () => {
        savePreference('pins', on ? pins.filter(pin => pin.href !== href) : [...pins, { href, name }].slice(-MOST));
        redraw();
      },
    },
    icon('pin'),
  );
}
