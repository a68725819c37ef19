/** The console stays small: it travels to browsers, and lies in each broker's binary. */

import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import { after, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { CONSOLE } from './api.js';
import { stop, visit } from './browser.js';

const WEB = fileURLToPath(new URL('../../../broker/console/web/', import.meta.url));
const FIRST_LOAD = 60_000;
const IN_THE_BINARY = 300_000;

after(stop);

test('the first page needs at most 60 kB', async t => {
  await visit(`${CONSOLE}/`, {}, async page => {
    const sizes = await page.evaluate(() =>
      /** @type {PerformanceResourceTiming[]} */ (performance.getEntries())
        .filter(entry => entry.encodedBodySize && !entry.name.includes('/api/'))
        .map(entry => entry.encodedBodySize),
    );
    const total = sizes.reduce((sum, size) => sum + size, 0);
    t.diagnostic(`first load: ${total} bytes in ${sizes.length} files`);
    assert.ok(total > 10_000 && total <= FIRST_LOAD, `${total} bytes`);
  });
});

test('all files together need at most 300 kB in the binary', async t => {
  const names = (await readdir(WEB, { recursive: true, withFileTypes: true })).filter(entry => entry.isFile());
  const sizes = await Promise.all(
    names.map(async entry => gzipSync(await readFile(`${entry.parentPath}/${entry.name}`), { level: 9 }).length),
  );
  const total = sizes.reduce((sum, size) => sum + size, 0);
  t.diagnostic(`in the binary: ${total} bytes, compressed, in ${sizes.length} files`);
  assert.ok(total <= IN_THE_BINARY, `${total} bytes`);
});
