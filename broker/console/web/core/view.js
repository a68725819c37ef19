/**
 * Turns the description of a page into the DOM, and changes only what differs from the description before.
 *
 * What the description does not name belongs to the browser and stays: focus, scroll, selection, the text in a field,
 * an open menu. Text is always put in as text; there is no way to put in markup.
 *
 * Children without a key are compared by their order, those with a key by the key. So a list whose items come and go
 * gives them keys, and a condition is written `wanted && h(…)`: what is absent keeps its place.
 */

/**
 * @typedef {{[name: string]: any}} Props  attributes and listeners (`onclick`). `class` may be a list, `style` an object
 *   of properties; `key` names an item of a list; `hook` gets the new element and may return what cleans up after it
 * @typedef {{tag: string, key: any, props: Props, children: Node_[], node?: Element, clean?: Array<() => void>}} Element_
 * @typedef {{text: string, key?: undefined, tag?: undefined, node?: Text}} Text_
 * @typedef {Element_ | Text_} Node_
 * @typedef {Nested<Node_ | string | number | bigint | boolean | null | undefined>} Child
 */

const SVG = 'http://www.w3.org/2000/svg';

/** Set by the user's actions, so they are compared with the description, never with the field. */
const PROPERTIES = new Set(['value', 'checked', 'indeterminate', 'selected', 'muted']);

/** Unicode's embeddings, overrides and isolates. One that is left open reverses all text after it. */
const BIDI_CONTROLS = /[\u202a-\u202e\u2066-\u2069]/g;

/**
 * Shows such a control by its code. Isolating the element is not enough: a text may join a tag and keys, and U+2069 ends
 * the isolation. Right-to-left letters stay as they are, and `base.css` isolates them.
 * @param {string} text
 */
function visible(text) {
  return text.replace(BIDI_CONTROLS, control => `\\u${control.charCodeAt(0).toString(16)}`);
}

/**
 * Describes an element: its attributes, if it has any, then its children.
 * @param {string} name  a tag, and classes behind dots: `td.number`
 * @param {...(Props | Child)} parts
 * @returns {Element_}
 */
export function h(name, ...parts) {
  const [tag, ...classes] = name.split('.');
  const { key, ...props } = isProps(parts[0]) ? /** @type {Props} */ (parts.shift()) : {};
  const named = Array.isArray(props.class) ? props.class.filter(Boolean) : props.class ? [props.class] : [];
  if (classes.length + named.length) props.class = [...classes, ...named].join(' ');
  return { tag, key, props, children: flat(parts, []) };
}

/** @param {any} part */
function isProps(part) {
  return typeof part === 'object' && part !== null && !Array.isArray(part) && !('tag' in part) && !('text' in part);
}

/**
 * @param {readonly any[]} from
 * @param {Node_[]} to
 */
function flat(from, to) {
  for (const child of from) {
    if (Array.isArray(child)) flat(child, to);
    else if (child === null || child === undefined || typeof child === 'boolean') to.push({ text: '' });
    else if (typeof child === 'object') to.push(child);
    else to.push({ text: visible(String(child)) });
  }
  return to;
}

/** What the last draw has put into an element. @type {WeakMap<Element, Node_[]>} */
const drawn = new WeakMap();

/** Hooks of new elements; they run when the whole page is in place. @type {Array<() => void>} */
let hooks = [];

/**
 * Makes the children of `root` what the description says.
 * @param {Element} root
 * @param {Child} description
 */
export function draw(root, description) {
  const focused = document.activeElement;
  /** @type {Element[]} */
  const around = [];
  if (root.contains(focused)) for (let at = focused; at && at !== root; at = at.parentElement) around.push(at);

  const next = flat([description], []);
  children(root, drawn.get(root) ?? [], next, false);
  drawn.set(root, next);

  // A focused element that was moved gets the focus back. That of a removed one goes to what was around it.
  if (around.length && document.activeElement === document.body) {
    const heir = around.find(at => at.isConnected && (at === focused || at.hasAttribute('tabindex')));
    if (heir instanceof HTMLElement) heir.focus({ preventScroll: true });
  }
  const ready = hooks;
  hooks = [];
  for (const hook of ready) hook();
}

/**
 * @param {Element} parent
 * @param {Node_[]} old
 * @param {Node_[]} next
 * @param {boolean} svg
 */
function children(parent, old, next, svg) {
  /** @type {Map<any, Node_>} */
  const keyed = new Map();
  /** @type {Node_[]} */
  const plain = [];
  for (const was of old) {
    if (was.key === undefined) plain.push(was);
    else keyed.set(was.key, was);
  }
  let position = 0;
  const partners = next.map(now => {
    const was = now.key === undefined ? plain[position++] : keyed.get(now.key);
    if (!was || was.tag !== now.tag) return undefined;
    if (now.key !== undefined) keyed.delete(now.key); // a key that stands twice makes a second element
    return was;
  });
  const kept = new Set(partners);
  for (const was of old) if (!kept.has(was)) remove(was);

  let cursor = parent.firstChild;
  next.forEach((now, i) => {
    const was = partners[i];
    const node = was ? change(was, now, svg) : create(now, svg);
    if (node === cursor) cursor = cursor.nextSibling;
    // The one at the cursor has gone further down: it is put there when its turn comes.
    else if (was && cursor?.nextSibling === node) cursor = node.nextSibling;
    else place(parent, node, cursor);
  });
}

/**
 * @param {Element} parent
 * @param {Node} node
 * @param {Node | null} before
 */
function place(parent, node, before) {
  // moveBefore keeps focus, scroll and animations of what it moves; not every browser has it.
  const mover = /** @type {any} */ (parent);
  if (node.isConnected && mover.moveBefore) mover.moveBefore(node, before);
  else parent.insertBefore(node, before);
}

/**
 * @param {Node_} now
 * @param {boolean} svg
 * @returns {Node}
 */
function create(now, svg) {
  if (now.tag === undefined) return (now.node = document.createTextNode(now.text));
  const inside = svg || now.tag === 'svg';
  const node = inside ? document.createElementNS(SVG, now.tag) : document.createElement(now.tag);
  now.node = node;
  children(node, [], now.children, inside && now.tag !== 'foreignObject');
  for (const name in now.props) set(now, node, name, undefined, now.props[name]);
  return node;
}

/**
 * @param {Node_} was
 * @param {Node_} now
 * @param {boolean} svg
 * @returns {Node}
 */
function change(was, now, svg) {
  if (was.tag === undefined || now.tag === undefined) {
    const node = /** @type {Text} */ (was.node);
    const text = /** @type {Text_} */ (now).text;
    if (/** @type {Text_} */ (was).text !== text) node.data = text;
    /** @type {Text_} */ (now).node = node;
    return node;
  }
  const node = /** @type {Element} */ (was.node);
  if (was === now) return node;
  now.node = node;
  now.clean = was.clean;
  const inside = svg || now.tag === 'svg';
  children(node, was.children, now.children, inside && now.tag !== 'foreignObject');
  for (const name in was.props) if (!(name in now.props)) set(now, node, name, was.props[name], undefined);
  for (const name in now.props) set(now, node, name, was.props[name], now.props[name]);
  return node;
}

/**
 * @param {Element_} owner
 * @param {any} node
 * @param {string} name
 * @param {any} was
 * @param {any} now
 */
function set(owner, node, name, was, now) {
  if (was === now) return;
  if (name === 'hook') {
    // Only the hook of the first description runs: an element begins once.
    if (was === undefined) hooks.push(() => (owner.clean = [now(node)].filter(Boolean)));
  } else if (name.startsWith('on')) {
    if (name in node) node[name] = now ?? null;
    else listen(node, name.slice(2), now);
  } else if (name === 'style') {
    for (const key in was) if (!(key in (now ?? {}))) node.style.removeProperty(key);
    for (const key in now) if (was?.[key] !== now[key]) node.style.setProperty(key, now[key]);
  } else if (PROPERTIES.has(name)) {
    node[name] = now ?? (name === 'value' ? '' : false);
  } else if (now === undefined || now === null || now === false) {
    node.removeAttribute(name);
  } else {
    node.setAttribute(name, now === true ? '' : now);
  }
}

/** Listeners for events that have no `on…` property, by their names. @type {WeakMap<Element, Map<string, (event: Event) => void>>} */
const listeners = new WeakMap();

/**
 * @param {Element} node
 * @param {string} event
 * @param {((event: Event) => void) | undefined} listener
 */
function listen(node, event, listener) {
  const own = listeners.get(node) ?? new Map();
  listeners.set(node, own);
  const was = own.get(event);
  if (was) node.removeEventListener(event, was);
  if (listener) node.addEventListener(event, listener);
  own.set(event, listener);
}

/** @param {Node_} was */
function remove(was) {
  clean(was);
  was.node?.remove();
}

/** @param {Node_} was */
function clean(was) {
  if (was.tag === undefined) return;
  was.clean?.forEach(done => done());
  was.children.forEach(clean);
}
