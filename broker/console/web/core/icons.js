/** Icons, drawn in a square of 16. They always stand beside a text, or in a button that has a name. */

import { h } from './view.js';

const shapes = {
  good: 'M3.5 8.5l3 3 6-7',
  warning: 'M8 2.2L14.3 13.3H1.7zM8 6.5v3M8 11.3v.2',
  bad: 'M5.4 1.8h5.2l3.6 3.6v5.2l-3.6 3.6H5.4l-3.6-3.6V5.4zM5.8 5.8l4.4 4.4M10.2 5.8l-4.4 4.4',
  wait: 'M8 2a6 6 0 1 0 .01 0M8 4.8V8l2.2 1.6',
  info: 'M8 2a6 6 0 1 0 .01 0M8 7.3v3.6M8 5v.2',
  cluster: 'M2.5 3h11v3.6h-11zM2.5 9.4h11V13h-11zM5 4.8h.1M5 11.2h.1',
  groups:
    'M5.6 7.2a2.2 2.2 0 1 0-.01 0M1.8 13c.2-2.6 1.7-3.8 3.8-3.8S9.2 10.4 9.4 13M10.6 3.2a2 2 0 0 1 0 3.9M11.4 9.4c1.7.2 2.7 1.4 2.9 3.6',
  messages: 'M2 3.5h12v9H2zM2.3 4l5.7 4.8L13.7 4',
  topics: 'M2.5 4h11M2.5 8h11M2.5 12h7',
  dead: 'M2 3.5h12v9H2zM6 6l4 4M10 6l-4 4',
  pending: 'M4 2h8M4 14h8M5 2c0 3.4 6 8.6 6 12M11 2c0 3.4-6 8.6-6 12',
  producers: 'M2 8h8.5M7 4.5L10.5 8 7 11.5M13.5 3v10',
  settings: 'M2 4.5h6M12 4.5h2M10 2.8v3.4M2 11.5h2M8 11.5h6M6 9.8v3.4',
  access: 'M3.5 7.2h9v6.3h-9zM5.5 7V5a2.5 2.5 0 0 1 5 0v2',
  search: 'M7 2.5a4.5 4.5 0 1 0 .01 0M10.3 10.3l3.5 3.5',
  pin: 'M8 1.9l1.9 3.9 4.2.6-3.1 3 .8 4.2L8 11.6l-3.8 2 .8-4.2-3.1-3 4.2-.6z',
  more: 'M3.5 8h.1M8 8h.1M12.5 8h.1',
  close: 'M4 4l8 8M12 4l-8 8',
  back: 'M10 3L5 8l5 5',
  next: 'M6 3l5 5-5 5',
  up: 'M8 13V3.5M4 7.2l4-4 4 4',
  down: 'M8 3v9.5M4 8.8l4 4 4-4',
  flat: 'M3 8h10',
  pause: 'M5.5 3.5v9M10.5 3.5v9',
  play: 'M5 3l7.5 5L5 13z',
  copy: 'M5.5 5.5h8v8h-8zM10.5 5.3V2.5h-8v8h2.8',
  system: 'M2.5 3h11v7.5h-11zM5.5 13.5h5M8 10.5v3',
  light:
    'M8 5.2a2.8 2.8 0 1 0 .01 0M8 1.5v1.2M8 13.3v1.2M1.5 8h1.2M13.3 8h1.2M3.4 3.4l.9.9M11.7 11.7l.9.9M3.4 12.6l.9-.9M11.7 4.3l.9-.9',
  dark: 'M13.5 9.6A6 6 0 1 1 6.4 2.5a4.8 4.8 0 0 0 7.1 7.1z',
  leader: 'M2.5 12.5h11M3 10.5L2.3 4.5l3.2 2.6L8 3l2.5 4.1 3.2-2.6-.7 6z',
};

/** @typedef {keyof typeof shapes} Icon */

/**
 * @param {Icon} name
 * @param {string} [style]  a further class
 */
export function icon(name, style) {
  const box = { viewBox: '0 0 16 16', 'aria-hidden': 'true', class: [`icon-${name}`, style] };
  return h('svg.icon', box, h('path', { d: shapes[name] }));
}
