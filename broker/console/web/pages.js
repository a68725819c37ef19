/** All pages: the daily ones first. A page's module is loaded when the page is opened for the first time. */

/**
 * A page's module has `view`, which describes the page from its address and the answers of the broker.
 * @typedef {{view: (route: import('./core/router.js').Route) => import('./core/view.js').Child}} Page
 * @typedef {{name: string, key: string, icon: import('./core/icons.js').Icon, title: import('./core/words.js').Key,
 *   load: () => Promise<Page>, daily?: boolean}} Entry
 */

/** @type {Entry[]} */
export const pages = [
  {
    name: 'cluster',
    key: 'c',
    icon: 'cluster',
    title: 'page.cluster',
    daily: true,
    load: () => import('./pages/cluster.js'),
  },
  {
    name: 'groups',
    key: 'g',
    icon: 'groups',
    title: 'page.groups',
    daily: true,
    load: () => import('./pages/groups.js'),
  },
  {
    name: 'messages',
    key: 'm',
    icon: 'messages',
    title: 'page.messages',
    daily: true,
    load: () => import('./pages/messages.js'),
  },
  {
    name: 'topics',
    key: 't',
    icon: 'topics',
    title: 'page.topics',
    daily: true,
    load: () => import('./pages/topics.js'),
  },
  { name: 'dead', key: 'd', icon: 'dead', title: 'page.dead', daily: true, load: () => import('./pages/dead.js') },
  { name: 'pending', key: 'p', icon: 'pending', title: 'page.pending', load: () => import('./pages/pending.js') },
  {
    name: 'producers',
    key: 'r',
    icon: 'producers',
    title: 'page.producers',
    load: () => import('./pages/producers.js'),
  },
  { name: 'settings', key: 's', icon: 'settings', title: 'page.settings', load: () => import('./pages/settings.js') },
  { name: 'access', key: 'a', icon: 'access', title: 'page.access', load: () => import('./pages/access.js') },
];
