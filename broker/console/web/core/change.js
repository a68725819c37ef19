/**
 * A change, in the same dialog everywhere: what is asked for, what the broker says it would do, then the button.
 * Each edit asks the broker for a new preview. What can be taken back can be taken back from the note afterwards.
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
 * @param {(value: F) => Api.Request | null} change.request  null while something is missing
 * @param {(preview: any) => Child} [change.preview]     how the preview is shown; by default old and new values
 * @param {boolean} [change.blind]                       there is nothing to preview
 * @param {(answer: any, value: F) => string} change.done    the note afterwards
 * @param {string} [change.next]    the address to go to afterwards, when the page shows what is deleted
 */
export function openChange(change) {
  /**
   * `isOld`: the preview is that of an earlier edit, so the button waits for the next one.
   * @type {{preview?: any, isOld: boolean, refusal?: Refusal, busy: boolean, asking?: AbortController}}
   */
  const state = { busy: false, isOld: false };
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let typing;
  const form = {
    value: change.form,
    /** @param {Partial<F>} changes */
    set(changes) {
      form.value = { ...form.value, ...changes };
      state.isOld = true;
      clearTimeout(typing);
      typing = setTimeout(look, TYPING_MS);
      redraw();
    },
  };

  async function look() {
    state.asking?.abort();
    const request = change.request(form.value);
    if (!request || change.blind) {
      state.preview = state.refusal = undefined;
      return redraw();
    }
    const asking = (state.asking = new AbortController());
    try {
      state.preview = await send(request, { preview: true, signal: asking.signal });
      state.isOld = false;
      state.refusal = undefined;
    } catch (error) {
      if (asking.signal.aborted) return;
      state.preview = undefined;
      state.refusal = /** @type {Refusal} */ (error);
    }
    redraw();
  }

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    const request = change.request(form.value);
    if (!request || state.busy) return;
    clearTimeout(typing);
    state.asking?.abort();
    state.busy = true;
    redraw();
    try {
      const answer = await send(request);
      close();
      if (change.next) go(change.next);
      toast(change.done(answer, form.value), { undo: answer.undo ?? null });
    } catch (error) {
      state.refusal = /** @type {Refusal} */ (error);
    }
    state.busy = false;
    redraw();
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
              disabled: state.busy || !(change.blind ? change.request(form.value) : state.preview && !state.isOld),
            },
            change.verb,
          ),
        ),
      ),
  });
  void look();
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
  return all.map(text => h('p.notice.warning', icon('warning'), h('span', said(text, { messages: count, ms: span }))));
}
