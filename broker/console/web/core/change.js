/**
 * A change, in the same dialog everywhere: what is asked for, what the broker says it would do, then the button.
 * Each edit asks the broker for a new preview. A change is sent only while its preview still holds. An undo is such a
 * change, too: the cluster may have moved on since the first one.
 */

import { Refusal, send } from './api.js';
import { why } from './answered.js';
import { openDialog } from './dialog.js';
import { redraw } from './redraw.js';
import { go } from './router.js';
import { toast } from './toast.js';
import { h } from './view.js';
import { said, t } from './words.js';
import { count, span } from './format.js';
import { icon } from './icons.js';

/** @typedef {import('./view.js').Child} Child */

const TYPING_MS = 250;
/** After a preview has failed, as while a set elects a leader. */
const AGAIN_MS = 1000;
/** Numbers of messages never stand still, so a preview of this age may differ in them. */
const RECENT_MS = 15_000;

/**
 * What the user has entered. `set` draws the dialog again and asks for a new preview.
 * @template F
 * @typedef {{value: F, set: (changes: Partial<F>) => void}} Form
 */

/**
 * @template F
 * @param {object} change
 * @param {string} change.title
 * @param {string} change.verb                           the word on the button
 * @param {boolean} [change.danger]                      it destroys something
 * @param {F} change.form                                what the fields hold at first
 * @param {(form: Form<F>) => Child} [change.fields]
 * @param {(value: F, edited: Partial<F>) => Api.Request | null} change.request  null while something is missing. A form for
 *   something that exists sends only the `edited` fields: the others may differ between sets, or have changed since
 * @param {(preview: any) => Child} [change.preview]     how the preview is shown; by default old and new values
 * @param {boolean} [change.blind]                       there is nothing to preview
 * @param {(answer: any, value: F) => string} change.done    the note afterwards
 * @param {string} [change.next]    the address to go to afterwards, when the page shows what is deleted
 */
export function openChange(change) {
  /**
   * `isOld`: the preview is that of an earlier edit, so the button waits for the next one.
   * `isOvertaken`: the last click has changed nothing, because the preview no longer held.
   * @type {{preview?: any, at: number, isOld: boolean, isOvertaken: boolean, refusal?: Refusal, busy: boolean, asking?: AbortController}}
   */
  const state = { at: 0, busy: false, isOld: false, isOvertaken: false };
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let typing;
  /** @type {Partial<F>} */
  const edited = {};
  const form = {
    value: change.form,
    /** @param {Partial<F>} changes */
    set(changes) {
      form.value = { ...form.value, ...changes };
      Object.assign(edited, changes);
      state.isOld = true;
      state.isOvertaken = false;
      state.asking?.abort();
      clearTimeout(typing);
      typing = setTimeout(look, TYPING_MS);
      redraw();
    },
  };
  const wanted = () => change.request(form.value, edited);

  /** Returns whether there is a new preview. */
  async function look() {
    state.asking?.abort();
    const request = wanted();
    if (!request || change.blind) {
      state.preview = state.refusal = undefined;
      redraw();
      return false;
    }
    const asking = (state.asking = new AbortController());
    try {
      state.preview = await send(request, { preview: true, signal: asking.signal });
      state.at = Date.now();
      state.isOld = false;
      state.refusal = undefined;
    } catch (error) {
      if (asking.signal.aborted) return false;
      state.refusal = /** @type {Refusal} */ (error);
      // After a failed check the button stays, for another try.
      if (state.isOld) state.preview = undefined;
      const isPassing = state.refusal.status === 0 || state.refusal.status >= 500;
      if (isPassing && !state.preview) typing = setTimeout(look, AGAIN_MS);
    }
    redraw();
    return !state.refusal;
  }

  /** Whether the change would still do what the dialog shows. If not, it shows the new preview. */
  async function previewHolds() {
    const { preview, at } = state;
    if (!preview || state.isOld || !(await look())) return false;
    const describe = Date.now() - at < RECENT_MS ? outline : JSON.stringify;
    state.isOvertaken = describe(preview) !== describe(state.preview);
    return !state.isOvertaken;
  }

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    const request = wanted();
    if (!request || state.busy) return;
    state.busy = true;
    state.isOvertaken = false;
    redraw();
    try {
      if (change.blind || (await previewHolds())) finish(await send(request));
    } catch (error) {
      state.refusal = /** @type {Refusal} */ (error);
    }
    state.busy = false;
    redraw();
  }

  /** @param {any} answer */
  function finish(answer) {
    close();
    if (change.next) go(change.next);
    const named = new Set(state.preview?.warnings.map((/** @type {Api.Text} */ text) => text.code));
    const further = /** @type {Api.Text[]} */ (answer.warnings ?? []).filter(text => !named.has(text.code));
    if (further.length) toast(further.map(warning).join(' '), { bad: true });
    toast(change.done(answer, form.value), { undo: answer.undo && (() => openUndo(answer.undo, change.preview)) });
  }

  const close = openDialog({
    title: change.title,
    closed: () => {
      clearTimeout(typing);
      state.asking?.abort();
    },
    view: () =>
      h(
        'form',
        { onsubmit: submit },
        h('div.fields', change.fields?.(form)),
        h(
          'div.preview',
          { 'aria-live': 'polite' },
          state.refusal && h('p.notice.bad', icon('bad'), h('span', why(state.refusal), ' ', state.refusal.next)),
          state.isOvertaken && h('p.notice.bad', icon('bad'), h('span', t('change.overtaken'))),
          state.preview && (change.preview?.(state.preview) ?? changes(state.preview)),
          state.preview && warnings(state.preview.warnings),
        ),
        h(
          'footer',
          h('button', { type: 'button', onclick: () => close() }, t('dialog.cancel')),
          h(
            'button.main',
            {
              class: change.danger && 'danger',
              disabled: state.busy || !(change.blind ? wanted() : state.preview && !state.isOld),
            },
            change.verb,
          ),
        ),
      ),
  });
  void look();
}

/**
 * @param {Api.Request} request
 * @param {(preview: any) => Child} [preview]  as for the change that is taken back
 */
function openUndo(request, preview) {
  openChange({
    title: t('change.undo'),
    verb: t('toast.undo'),
    danger: request.method === 'DELETE',
    form: {},
    request: () => request,
    preview,
    done: () => t('toast.undone'),
  });
}

/** A preview without its numbers of messages. @param {Api.Preview} preview */
function outline(preview) {
  return JSON.stringify([preview.changes, preview.warnings.map(text => text.code)]);
}

/** @param {Api.Preview} preview */
function changes(preview) {
  if (!preview.changes.length) return h('p.soft', t('change.nothing'));
  return h(
    'table',
    { 'aria-label': t('change.changes') },
    h(
      'thead',
      h(
        'tr',
        ['set', 'what', 'from', 'to'].map(name =>
          h('th', { scope: 'col' }, t(`change.${/** @type {'set'} */ (name)}`)),
        ),
      ),
    ),
    h(
      'tbody',
      preview.changes.map(one =>
        h('tr', h('td', one.set), h('td', one.what), h('td.soft', one.from ?? '–'), h('td', h('b', one.to ?? '–'))),
      ),
    ),
  );
}

/** @param {Api.Text[]} all */
export function warnings(all) {
  return all.map(text => h('p.notice.warning', icon('warning'), h('span', warning(text))));
}

/** @param {Api.Text} text */
function warning(text) {
  return said(text, { messages: count, ms: span });
}
