/** Rows stay in their places while the pointer or the focus is among them, so nobody opens the wrong one. */

/** @typedef {{keys: string[], address: string, pointer: boolean, focus: boolean}} Place */

/** The rows of each table as they were drawn, by its name. @type {Map<string, Place>} */
const places = new Map();

/**
 * The rows in the order in which they are shown: a new order waits until nobody is among them. Another address, as after
 * a click on a column's title, sorts at once.
 * @template R
 * @param {string} table
 * @param {readonly R[]} rows
 * @param {(row: R) => string} key
 * @returns {readonly R[]}
 */
export function steady(table, rows, key) {
  const place = places.get(table) ?? { keys: [], address: '', pointer: false, focus: false };
  places.set(table, place);
  const old = new Map(place.keys.map((name, i) => [name, i]));
  const held = (place.pointer || place.focus) && place.address === location.hash;
  /** @param {R} row */
  const at = row => old.get(key(row)) ?? old.size;
  const shown = held ? rows.toSorted((a, b) => at(a) - at(b)) : rows;
  place.keys = shown.map(key);
  place.address = location.hash;
  return shown;
}

/** What a table's body has to tell. @param {string} table */
export function watched(table) {
  /** @param {Partial<Place>} change */
  const note = change => () => void Object.assign(places.get(table) ?? {}, change);
  return {
    onpointerenter: note({ pointer: true }),
    onpointerleave: note({ pointer: false }),
    onfocusin: note({ focus: true }),
    onfocusout: note({ focus: false }),
  };
}
