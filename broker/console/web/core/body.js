/** The body of a message as text, as JSON with line breaks, or as bytes. */

const ROW = 16;

/**
 * JSON with line breaks. Numbers stay as they were written: a browser would round those above 2^53.
 * @param {string} text
 * @returns {string | null}  null if it is no JSON
 */
export function indented(text) {
  try {
    const value = JSON.parse(text);
    if (typeof value !== 'object' || value === null) return null;
  } catch {
    return null;
  }
  let depth = 0;
  const line = () => `\n${'  '.repeat(depth)}`;
  // A string, an empty pair of brackets, one sign, or a number or word.
  return (text.match(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [])
    .map(part => {
      if (part === '{' || part === '[') {
        depth += 1;
        return part + line();
      }
      if (part === '}' || part === ']') {
        depth -= 1;
        return line() + part;
      }
      if (part === ',') return part + line();
      return part === ':' ? ': ' : part;
    })
    .join('');
}

/** @param {Api.MessageView['body']} body */
export function toBytes({ encoding, content }) {
  if (encoding === 'text') return new TextEncoder().encode(content);
  return Uint8Array.from(atob(content), sign => sign.charCodeAt(0));
}

/**
 * Place, bytes, and what they are as letters.
 * @param {Uint8Array} bytes
 */
export function hex(bytes) {
  const rows = [];
  for (let at = 0; at < bytes.length; at += ROW) {
    const row = [...bytes.subarray(at, at + ROW)];
    const codes = row.map(byte => byte.toString(16).padStart(2, '0')).join(' ');
    const letters = row.map(byte => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : '·')).join('');
    rows.push(`${at.toString(16).padStart(6, '0')}  ${codes.padEnd(ROW * 3)} ${letters}`);
  }
  return rows.join('\n');
}
