/**
 * A stand-in for the broker's console port: the console's files, and answers that are hard to get from a real cluster.
 * The first part of the path chooses the scene: /normal/, /trouble/, /big/ (10 000 topics and groups), /empty/,
 * /unknown/ (nothing can be learned), /broken/ (every answer is an error), /slow/ (no answer comes), /login/,
 * /restricted/ (the user may not see the cluster).
 *
 *   node server.js 33000
 */

import { createServer } from 'node:http';
import { readFile } from 'node:fs/promises';
import { extname, join, normalize } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { answer } from './answers.js';

const FILES = fileURLToPath(new URL('../../../broker/console/web/', import.meta.url));
const TYPES = /** @type {Record<string, string>} */ ({
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.json': 'application/json',
  '.svg': 'image/svg+xml',
});
const FLAGS = ['changed', 'desc', 'force', 'newest', 'offsets', 'preview', 'stack'];
export const POLICY = "default-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'self'";

export const scenes = ['normal', 'trouble', 'big', 'empty', 'unknown', 'broken', 'slow', 'login', 'restricted'];

/**
 * @param {number} port  0 = a free one
 * @returns {Promise<{url: string, close: () => Promise<void>}>}
 */
export async function serve(port) {
  const server = createServer((request, response) => {
    respond(request, response).catch(error => {
      response.writeHead(500, { 'content-type': 'text/plain' });
      response.end(String(error.stack));
    });
  });
  await new Promise(resolve => server.listen(port, '127.0.0.1', () => resolve(undefined)));
  const at = /** @type {import('node:net').AddressInfo} */ (server.address());
  return {
    url: `http://127.0.0.1:${at.port}`,
    close: () =>
      new Promise(resolve => {
        server.closeAllConnections();
        server.close(() => resolve());
      }),
  };
}

/**
 * @param {import('node:http').IncomingMessage} request
 * @param {import('node:http').ServerResponse} response
 */
async function respond(request, response) {
  const url = new URL(request.url ?? '/', 'http://mock');
  const [, scene, ...rest] = url.pathname.split('/');
  if (!scenes.includes(scene)) {
    response.writeHead(302, { location: '/normal/' });
    return response.end();
  }
  const path = rest.join('/');
  if (!path.startsWith('api/v1/')) return file(path || 'index.html', response);
  const question = path.slice('api/v1/'.length);
  if (scene === 'slow') return;
  if (question === 'events') return events(scene, response);

  const bad = FLAGS.find(flag => !['true', 'false', '1', '0', ''].includes(url.searchParams.get(flag) ?? ''));
  if (bad) return json(response, 400, { error: { code: 'badRequest', message: `${bad} is true or false`, next: '' } });

  let body = '';
  for await (const part of request) body += part;
  if (request.method !== 'GET' && request.headers['x-raftmq'] !== '1') {
    return json(response, 403, { error: { code: 'forged', message: 'The header X-RaftMQ: 1 is missing.', next: '' } });
  }
  const { status = 200, value } = answer({
    scene,
    method: request.method ?? 'GET',
    path: question.split('/').map(decodeURIComponent),
    query: Object.fromEntries(url.searchParams),
    body: body ? JSON.parse(body) : undefined,
    onlyIfNew: request.headers['if-none-match'] === '*',
  });
  json(response, status, value);
}

/**
 * @param {import('node:http').ServerResponse} response
 * @param {number} status
 * @param {unknown} value
 */
function json(response, status, value) {
  response.writeHead(status, { 'content-type': 'application/json', 'cache-control': 'no-store' });
  response.end(JSON.stringify(value));
}

/**
 * @param {string} scene
 * @param {import('node:http').ServerResponse} response
 */
function events(scene, response) {
  const { status, value } = answer({ scene, method: 'GET', path: ['overview'], query: {} });
  if (status) return json(response, status, value);
  response.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' });
  const frame = () => {
    const overview = answer({ scene, method: 'GET', path: ['overview'], query: {} }).value;
    const sets = answer({ scene, method: 'GET', path: ['sets'], query: {} }).value;
    response.write(`event: live\ndata: ${JSON.stringify({ overview, sets })}\n\n`);
  };
  frame();
  const timer = setInterval(frame, 1000);
  response.on('close', () => clearInterval(timer));
}

/**
 * @param {string} path
 * @param {import('node:http').ServerResponse} response
 */
async function file(path, response) {
  const name = join(FILES, normalize(`/${path}`));
  try {
    const content = gzipSync(await readFile(name), { level: 9 });
    response.writeHead(200, {
      'content-type': TYPES[extname(name)] ?? 'application/octet-stream',
      'content-encoding': 'gzip',
      'content-security-policy': POLICY,
      'cache-control': 'no-store',
      'content-length': content.length,
    });
    response.end(content);
  } catch {
    response.writeHead(404, { 'content-type': 'text/plain' });
    response.end('no such file');
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const { url } = await serve(Number(process.argv[2] ?? 0));
  console.log(`${url}/normal/`);
}
