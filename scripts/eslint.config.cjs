// ESLint's recommended rules, for the dashboard, the Node.js clients and the npm package. scripts/lint passes this file
// and says where the modules are.
const js = require("@eslint/js");
const globals = require("globals");

const clients = ["tests/clients/**/*.js"];
const modules = ["packaging/npm/*.js", "**/*.mjs"];

module.exports = [
  js.configs.recommended,
  { ignores: [...clients, ...modules], languageOptions: { globals: { ...globals.browser, uPlot: "readonly" } } },
  { files: clients, languageOptions: { sourceType: "commonjs", globals: globals.node } },
  { files: modules, languageOptions: { globals: globals.nodeBuiltin } },
];
