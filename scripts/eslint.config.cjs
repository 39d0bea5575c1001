// ESLint's recommended rules, for the dashboard and the Node.js clients. scripts/lint passes this file and says where
// the modules are.
const js = require("@eslint/js");
const globals = require("globals");

const clients = ["tests/clients/**/*.js"];

module.exports = [
  js.configs.recommended,
  { ignores: clients, languageOptions: { globals: { ...globals.browser, uPlot: "readonly" } } },
  { files: clients, languageOptions: { sourceType: "commonjs", globals: globals.node } },
];
