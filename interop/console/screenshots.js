/** Writes the pictures of the console that stand in docs/. It kills the last process in $PIDS. */

import { writeFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { CONSOLE, placeOf } from './test/api.js';
import { start, stop } from './test/browser.js';
import { edit, traffic } from './test/scenes.js';

const DOCS = fileURLToPath(new URL('../../docs/', import.meta.url));
const LARGEST = 150_000;

/** @type {{name: string, path: string, theme: 'light' | 'dark', kills?: boolean}[]} */
const pictures = [
  {
    name: 'console-messages',
    path: `#/messages?topic=orders_created&by=time&go=yes&open=${await placeOf('order-471139')}`,
    theme: 'dark',
  },
  { name: 'console-cluster', path: '#/', theme: 'light', kills: true },
];

const browser = await start();
for (const { name, path, theme, kills } of pictures) {
  // A font that looks the same on every machine; the policy of the console would refuse the style.
  const context = await browser.newContext({
    viewport: { width: 1280, height: 800 },
    deviceScaleFactor: 1.5,
    colorScheme: theme,
    locale: 'en',
    bypassCSP: true,
  });
  const page = await context.newPage();
  await edit(page, { history: traffic });
  await page.goto(`${CONSOLE}/${path}`);
  await page.addStyleTag({ content: 'body { font-family: Inter, sans-serif }' });
  await page.locator('main table').first().waitFor();
  if (kills) {
    process.kill(Number(/\d+$/.exec(process.env.PIDS ?? '')?.[0]), 'SIGKILL');
    await page.locator('tbody .state.bad').first().waitFor();
  }
  await page.waitForTimeout(3000);
  const session = await context.newCDPSession(page);
  const { data } = await session.send('Page.captureScreenshot', { format: 'webp', quality: 82 });
  const picture = Buffer.from(data, 'base64');
  if (picture.length > LARGEST) throw new Error(`${name} has ${picture.length} bytes`);
  await writeFile(`${DOCS}${name}.webp`, picture);
  console.log(`docs/${name}.webp ${picture.length} bytes`);
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  await context.close();
}
await stop();
