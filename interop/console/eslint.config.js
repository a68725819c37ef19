import js from '@eslint/js';

/** Attributes that people read. */
const READ = new Set(['title', 'placeholder', 'aria-label', 'data-tip', 'alt']);

/** Text with a letter of a word: units and signs such as "/" may stand in a module. */
const isText = (/** @type {any} */ node) =>
  node?.type === 'Literal' && typeof node.value === 'string' && /\p{L}{2}/u.test(node.value) && node.value !== 'RaftMQ';

const texts = {
  meta: { type: 'problem', messages: { text: 'Text for people stands in words/en.json and words/zh.json.' } },
  create: (/** @type {any} */ context) => ({
    'CallExpression[callee.name="h"]'(/** @type {any} */ call) {
      const report = (/** @type {any} */ node) => context.report({ node, messageId: 'text' });
      for (const property of call.arguments[1]?.properties ?? []) {
        if (READ.has(property.key?.value ?? property.key?.name) && isText(property.value)) report(property.value);
      }
      const children = call.arguments
        .slice(1)
        .flatMap((/** @type {any} */ child) => (child.type === 'ArrayExpression' ? child.elements : [child]));
      children.filter(isText).forEach(report);
      for (const child of children) {
        if (
          child?.type === 'TemplateLiteral' &&
          child.quasis.some((/** @type {any} */ part) => /\p{L}{2}/u.test(part.value.raw))
        )
          report(child);
        if (child?.type === 'ConditionalExpression') [child.consequent, child.alternate].filter(isText).forEach(report);
        if (child?.type === 'LogicalExpression' && isText(child.right)) report(child.right);
      }
    },
  }),
};

const ours = { plugins: { console: { rules: { texts } } } };

export default [
  js.configs.recommended,
  {
    rules: {
      'no-undef': 'off', // tsc knows the names
      'no-unused-vars': 'off', // tsc finds them, too
      eqeqeq: 'error',
      'no-var': 'error',
      'prefer-const': 'error',
      'no-restricted-properties': [
        'error',
        ...['innerHTML', 'outerHTML', 'insertAdjacentHTML'].map(property => ({
          property,
          message: "Users' text stays text.",
        })),
      ],
    },
  },
  { files: ['**/broker/console/web/**/*.js'], ...ours, rules: { 'console/texts': 'error' } },
];
