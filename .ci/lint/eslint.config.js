import js from "@eslint/js";
import globals from "globals";

/** @type {import("eslint").Linter.Config[]} */
export default [
  js.configs.recommended,
  // Tests of the console have both: code for Node.js, and functions that run in the page.
  { languageOptions: { globals: { ...globals.browser, ...globals.node } } },
];
