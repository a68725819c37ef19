/** One Chromium for all tests, and pages that note what goes wrong in them. */

import { accessSync, constants } from 'node:fs';
import { delimiter, join } from 'node:path';
import { chromium } from 'playwright-core';

/** @typedef {import('playwright-core').Page} Page */
/** @typedef {{theme?: 'light' | 'dark', language?: 'en' | 'zh', width?: number, height?: number, scene?: (page: Page) => Promise<unknown>}} Look */

function program() {
  if (process.env.CHROMIUM) return process.env.CHROMIUM;
  for (const folder of (process.env.PATH ?? '').split(delimiter)) {
    for (const name of ['chromium', 'chromium-browser', 'google-chrome']) {
      try {
        accessSync(join(folder, name), constants.X_OK);
        return join(folder, name);
      } catch {
        // not here
      }
    }
  }
  throw new Error('no chromium on PATH; set CHROMIUM to its path');
}

/** @type {Promise<import('playwright-core').Browser> | undefined} */
let browser;

export function start() {
  browser ??= chromium.launch({
    executablePath: program(),
    args: [
      '--disable-gpu',
      '--disable-quic',
      '--no-first-run',
      '--disable-background-networking',
      '--disable-component-update',
      '--disable-sync',
      // Under this name a page is no secure context. The brokers have it in consoleNames.
      '--host-resolver-rules=MAP console.test 127.0.0.1',
      '--no-proxy-server',
    ],
  });
  return browser;
}

export async function stop() {
  await (await browser)?.close();
  browser = undefined;
}

/**
 * Opens an address and runs `check` on it. Errors, refused content and lost requests of the page fail the test.
 * @param {string} url
 * @param {Look} look
 * @param {(page: Page, problems: string[]) => Promise<void>} check  may take expected problems out of the list
 */
export async function visit(url, { theme = 'light', language = 'en', width = 1440, height = 900, scene }, check) {
  const context = await (
    await start()
  ).newContext({
    viewport: { width, height },
    colorScheme: theme,
    locale: language,
    timezoneId: 'Europe/Berlin',
    reducedMotion: 'reduce',
  });
  try {
    const page = await context.newPage();
    /** @type {string[]} */
    const problems = [];
    page.on('pageerror', error => problems.push(String(error.stack ?? error)));
    page.on('console', message => {
      if (message.type() === 'error' || message.type() === 'warning') {
        problems.push(`${message.text()} ${message.location().url}`);
      }
    });
    await scene?.(page);
    await page.goto(url);
    await page.locator('main:not(:has(.waiting)) h1').waitFor();
    await check(page, problems);
    if (problems.length) throw new Error(`${url}: ${problems.join('\n')}`);
  } finally {
    // An intercepted request that is still on its way fails when its page is closed.
    for (const page of context.pages()) await page.unrouteAll({ behavior: 'ignoreErrors' });
    await context.close();
  }
}

/** Takes the expected problems out of the list. @param {string[]} problems @param {RegExp} expected */
export function drop(problems, expected) {
  problems.splice(0, problems.length, ...problems.filter(text => !expected.test(text)));
}
