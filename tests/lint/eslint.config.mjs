// `tests/install.sh lint` copies this file next to the packages that it imports.
import js from "@eslint/js";
import globals from "globals";

const assets = "server/console/assets/*.js";

export default [
  js.configs.recommended,
  { ignores: [assets], languageOptions: { globals: globals.node } },
  { files: ["**/*.js"], ignores: [assets], languageOptions: { sourceType: "commonjs" } },
  // Playwright runs functions of the flows in the page.
  { files: [assets, "tests/console/**/*.js"], languageOptions: { globals: globals.browser } },
];
