// ESLint's recommended rules, for the dashboard. scripts/lint passes this file and says where the modules are.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [js.configs.recommended, { languageOptions: { globals: { ...globals.browser, uPlot: "readonly" } } }];
