// The rules of scripts/lint-dashboard.

const { configs } = require('@eslint/js');

const MARKUP = ['innerHTML', 'outerHTML', 'insertAdjacentHTML', 'setHTMLUnsafe', 'createContextualFragment', 'srcdoc'];

module.exports = [
  {
    files: ['**/*.js'],
    rules: {
      ...configs.recommended.rules,
      // The type checker knows the names of the browser.
      'no-undef': 'off',
      // File names may contain control characters.
      'no-control-regex': 'off',
      eqeqeq: 'error',
      'max-lines-per-function': ['error', 70],
      'no-eval': 'error',
      'no-restricted-properties': ['error', ...MARKUP.map((property) => ({ property, message: 'Build elements with dom.js.' }))],
      'no-shadow': 'error',
      'no-var': 'error',
      'prefer-const': ['error', { destructuring: 'all' }],
    },
  },
];
