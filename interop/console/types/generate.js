/** Writes api.ts: the schemas in the openapi.json of $CONSOLE as TypeScript types. */

import { writeFile } from 'node:fs/promises';
import { api } from '../test/api.js';

const LEVELS = 'good warning bad';
const PROTOCOLS = 'remoting grpc';
const CONSUMES = 'push pull pop';
const TOPIC_TYPES = 'UNSPECIFIED NORMAL FIFO DELAY TRANSACTION PRIORITY MIXED';

/**
 * The values of fields that openapi.json calls plain strings. With them, tsc checks that each value has a text and an icon.
 * @type {Record<string, Record<string, string>>}
 */
const CHOICES = {
  AuditView: { decision: 'allowed refused' },
  BodyView: { encoding: 'text base64' },
  FollowedBroker: { state: 'waiting copying level' },
  GroupEvent: { what: 'joined left', protocol: PROTOCOLS },
  GroupMember: { protocol: PROTOCOLS, consumes: CONSUMES },
  GroupRow: { protocols: PROTOCOLS, consumes: CONSUMES },
  MessageView: { transaction: 'prepared committed rolledBack' },
  Overview: { level: LEVELS },
  PolicyView: { decision: 'Allow Deny' },
  ProducerSeen: { protocol: PROTOCOLS },
  ReplicaView: { role: 'leader follower candidate learner unreachable' },
  ResendJob: { state: 'running done cancelled failed' },
  SettingView: { source: 'default file set' },
  TopicRow: { kind: 'normal retry dead system', type: TOPIC_TYPES },
  TopicSettings: { perm: 'RW R W -', type: TOPIC_TYPES },
  Trouble: { level: LEVELS },
  UserView: { type: 'Normal Super' },
  Variant: { filterType: 'TAG SQL92 none' },
};

/**
 * @param {any} schema
 * @param {Record<string, string>} fields  the choices of its fields
 * @param {string} [choices]  the values of its strings
 * @returns {string}
 */
function type(schema, fields, choices) {
  const inner = (/** @type {any} */ part) => type(part, fields, choices);
  const values = schema.enum ?? (schema.type === 'string' && choices?.split(' '));
  if (values) return `(${values.map((/** @type {unknown} */ value) => JSON.stringify(value)).join(' | ')})`;
  if (schema.$ref) return schema.$ref.split('/').pop();
  if (schema.anyOf) return `(${schema.anyOf.map(inner).join(' | ')})`;
  if (schema.allOf) return `(${schema.allOf.map(inner).join(' & ')})`;
  if (schema.items) return `${inner(schema.items)}[]`;
  if (schema.properties) {
    const properties = Object.entries(schema.properties).map(
      ([name, field]) => `${name}${schema.required?.includes(name) ? '' : '?'}: ${type(field, {}, fields[name])}`,
    );
    return `{ ${properties.join('; ')} }`;
  }
  if (schema.additionalProperties) return `Record<string, ${inner(schema.additionalProperties)}>`;
  return schema.type === 'integer' ? 'number' : (schema.type ?? 'unknown');
}

const { schemas } = (await api('GET', 'openapi.json')).components;
const lines = Object.keys(schemas).map(name => `  type ${name} = ${type(schemas[name], CHOICES[name] ?? {})};\n`);
await writeFile(
  new URL('api.ts', import.meta.url),
  `// Written by generate.js.\ndeclare global { namespace Api {\n${lines.join('')}} }\nexport {};\n`,
);
