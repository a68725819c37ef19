/** Logging in, with a user of the brokers: there are no others. */

import { why } from '../core/answered.js';
import { field } from '../core/form.js';
import { icon } from '../core/icons.js';
import { redraw } from '../core/redraw.js';
import { logIn } from '../core/session.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';

let busy = false;
let problem = '';

/** @param {SubmitEvent} event */
async function submit(event) {
  event.preventDefault();
  const form = new FormData(/** @type {HTMLFormElement} */ (event.target));
  busy = true;
  problem = '';
  redraw();
  try {
    await logIn(form.get('user'), form.get('password'));
  } catch (error) {
    problem = why(/** @type {any} */ (error));
  }
  busy = false;
  redraw();
}

export function view() {
  return h(
    'form.login',
    { onsubmit: submit },
    h('h1', t('login.title')),
    h('p.soft', t('login.text')),
    field(
      t('login.user'),
      h('input', { name: 'user', required: true, autocomplete: 'username', spellcheck: 'false', autofocus: true }),
    ),
    field(
      t('login.password'),
      h('input', { name: 'password', type: 'password', required: true, autocomplete: 'current-password' }),
    ),
    problem && h('p.notice.bad', { role: 'alert' }, icon('bad'), h('span', problem)),
    h('button.main', { disabled: busy }, t('login.verb')),
  );
}
