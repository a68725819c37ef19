/** The console's words: both languages say everything, and no text is left that nobody uses. */

import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

const CONSOLE = fileURLToPath(new URL('../../../broker/console/web/', import.meta.url));
/** @param {string} language @returns {Promise<Record<string, string>>} */
const words = async language => JSON.parse(await readFile(`${CONSOLE}words/${language}.json`, 'utf8'));
const en = await words('en');
const zh = await words('zh');

test('both languages have the same keys', () => {
  // The broker speaks English itself; only other languages translate what it says.
  assert.deepEqual(
    Object.keys(zh)
      .filter(key => !key.startsWith('said.'))
      .sort(),
    Object.keys(en).sort(),
  );
});

test('a text has the same values in both languages', () => {
  /** @param {string} text */
  const values = text => [...new Set([...text.matchAll(/\{(\w+)/g)].map(found => found[1]))].sort();
  for (const key in en) assert.deepEqual(values(zh[key]), values(en[key]), key);
});

test('every text is used', async () => {
  const files = (await readdir(CONSOLE, { recursive: true })).filter(name => name.endsWith('.js'));
  const code = (await Promise.all(files.map(name => readFile(CONSOLE + name, 'utf8')))).join('\n');
  // `role.${replica.role}` uses all texts of `role.`
  const groups = [...code.matchAll(/`(\w+\.)\$\{/g)].map(found => found[1]);
  const unused = Object.keys(en).filter(
    key => !code.includes(`'${key}'`) && !groups.some(group => key.startsWith(group)),
  );
  assert.deepEqual(unused, []);
});

test('what the broker says has a Chinese text', async () => {
  const rust = fileURLToPath(new URL('../../../broker/', import.meta.url));
  const files = (await readdir(rust, { recursive: true })).filter(name =>
    /^(core.src.admin|console.src).*\.rs$/.test(name),
  );
  const code = (await Promise.all(files.map(name => readFile(rust + name, 'utf8')))).map(
    text => text.split('mod tests')[0],
  );
  const said = [...code.join('\n').matchAll(/Text::new\(\s*"(\w+)"/g)].map(found => found[1]);
  assert.ok(said.length > 10);
  assert.deepEqual(
    said.filter(name => !zh[`said.${name}`]),
    [],
  );
});

test('each health finding has a Chinese text', async () => {
  const dir = new URL('../../../client/src/admin/health/', import.meta.url);
  const files = (await readdir(dir)).filter(name => !name.startsWith('tests')).map(name => new URL(name, dir));
  const code = (await Promise.all(files.map(file => readFile(file, 'utf8')))).join('\n');
  const codes = [...code.matchAll(/(?:\.code\(|\(Level::\w+, )"(\w+)"\)/g)].map(found => found[1]);
  assert.ok(codes.length > 10);
  assert.deepEqual(
    codes.filter(name => !zh[`said.${name}`]),
    [],
  );
});
