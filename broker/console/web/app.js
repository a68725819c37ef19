/** The frame around the pages: navigation, the state of the values, language and theme. */

import { whileAsking } from './core/ask.js';
import { nothing, waiting, why } from './core/answered.js';
import { closeDialogs, dialogs } from './core/dialog.js';
import { when } from './core/format.js';
import { icon } from './core/icons.js';
import { help, startKeys } from './core/keys.js';
import { listen, live } from './core/live.js';
import { isPaused, togglePause } from './core/pace.js';
import { pinned } from './core/pins.js';
import { drawWith, redraw } from './core/redraw.js';
import { onPage, route, to } from './core/router.js';
import { logOut, me, watchSession } from './core/session.js';
import { setTheme, theme, themes } from './core/theme.js';
import { keepScroll } from './core/scroll.js';
import { startTips } from './core/tip.js';
import { toast, toasts } from './core/toast.js';
import { draw, h } from './core/view.js';
import { language, languages, speak, t } from './core/words.js';
import { pages } from './pages.js';

/** @typedef {import('./pages.js').Entry} Entry */

const app = /** @type {HTMLElement} */ (document.getElementById('app'));

/** @type {Map<Entry, import('./pages.js').Page | 'coming' | Error>} */
const loaded = new Map();

/** @type {Entry} */
const login = { name: 'login', key: '', icon: 'access', title: 'login.title', load: () => import('./pages/login.js') };

function current() {
  const who = me();
  if ((who?.authentication && !who.user) || route.path[0] === 'login') return login;
  return pages.find(entry => entry.name === route.path[0]) ?? pages[0];
}

/** @param {Entry} entry */
function content(entry) {
  const page = loaded.get(entry);
  if (page === 'coming') return waiting();
  if (page instanceof Error)
    return nothing(t('answer.none'), h('button', { onclick: () => location.reload() }, t('answer.retry')));
  if (page) {
    try {
      return page.view(route);
    } catch (error) {
      // One value that the page cannot take must not stop the others.
      console.error(error);
      return nothing(t('answer.broken'), h('button', { onclick: () => location.reload() }, t('answer.retry')));
    }
  }
  loaded.set(entry, 'coming');
  entry
    .load()
    .then(
      module => loaded.set(entry, module),
      error => loaded.set(entry, error),
    )
    .finally(redraw);
  return waiting();
}

/**
 * @param {Entry} entry
 * @param {Entry} open
 */
function link(entry, open) {
  const overview = live.overview;
  const troubled = entry.name === 'cluster' && overview && overview.level !== 'good';
  return h(
    'a',
    {
      key: entry.name,
      href: to([entry.name]),
      class: !entry.daily && 'weekly',
      'aria-current': entry === open ? 'page' : undefined,
    },
    icon(entry.icon),
    h('span', t(entry.title)),
    troubled ? icon(overview.level, overview.level) : h('kbd', { 'aria-hidden': 'true' }, entry.key),
  );
}

/** @param {Entry} open */
function side(open) {
  return h(
    'header.side',
    h(
      'a.brand',
      { href: to([]) },
      h('img', { src: 'icon.svg', alt: '', width: 22, height: 22 }),
      h('span', h('b', 'RaftMQ'), h('small', live.overview?.cluster)),
    ),
    h('nav', { 'aria-label': t('frame.pages') }, open !== login && pages.map(entry => link(entry, open))),
    pinned().length > 0 &&
      h(
        'nav.pins',
        { 'aria-label': t('frame.pins') },
        h('h2', t('frame.pins')),
        pinned().map(pin =>
          h(
            'a',
            { key: pin.href, href: pin.href, 'aria-current': pin.href === location.hash ? 'page' : undefined },
            pin.name,
          ),
        ),
      ),
    h('div.foot', open !== login && pulse(), user(), preferences()),
  );
}

/** Whether the numbers on the page are of this moment. */
function pulse() {
  const at = live.overview && when(live.overview.asOf);
  const state = isPaused() ? 'paused' : live.silent ? 'silent' : at || live.forbidden ? 'live' : 'opening';
  const name = t(isPaused() ? 'frame.go' : 'frame.pause');
  return h(
    'div.pulse',
    { class: state },
    h('span', state === 'silent' && !at ? t('answer.none') : [t(`frame.${state}`), ' ', h('time', at)]),
    h(
      'button.bare',
      { 'aria-label': name, 'data-tip': name, onclick: () => (togglePause(), redraw()) },
      icon(isPaused() ? 'play' : 'pause'),
    ),
  );
}

function user() {
  const who = me();
  const name = who?.user;
  if (!name) return who?.mayLogin && !who.authentication && h('a.button', { href: to(['login']) }, t('login.verb'));
  return h(
    'div.user',
    icon('access'),
    h('span', name),
    h(
      'button.bare',
      { onclick: () => logOut().catch(error => toast(t('login.outFailed', { why: why(error) }), { bad: true })) },
      t('login.out'),
    ),
  );
}

function preferences() {
  const now = themes.indexOf(theme());
  const look = t('frame.theme', { name: t(`theme.${themes[now]}`) });
  const other = language === 'en' ? 'zh' : 'en';
  return h(
    'div.preferences',
    h(
      'button.bare',
      { 'aria-label': look, 'data-tip': look, onclick: () => setTheme(themes[(now + 1) % themes.length]) },
      icon(themes[now]),
    ),
    h('button.bare', { lang: other, onclick: () => speak(other) }, languages[other]),
    h('button.bare', { 'aria-label': t('keys.title'), 'data-tip': t('keys.title'), onclick: help }, h('kbd', '?')),
  );
}

function paint() {
  const entry = current();
  const trouble = live.overview && live.overview.level !== 'good' ? '▲ ' : '';
  document.title = `${trouble}${[...route.path.slice(1), t(entry.title)].join(' · ')} – RaftMQ`;
  whileAsking(() =>
    draw(app, [
      h('a.skip', { href: '#main', onclick: skip }, t('frame.skip')),
      side(entry),
      h('main', { id: 'main', tabindex: -1, key: entry.name }, content(entry)),
      toasts(),
      dialogs(),
    ]),
  );
}

/** @param {Event} event */
function skip(event) {
  event.preventDefault();
  document.getElementById('main')?.focus();
}

watchSession();
onPage(closeDialogs);
const settle = keepScroll();
onPage(settle);
startTips();
startKeys(pages.map(entry => ({ key: entry.key, name: entry.name, text: t(entry.title) })));
drawWith(paint);
listen();
redraw();
settle();
