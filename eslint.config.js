import { builtinModules } from "node:module";

import tseslint from "typescript-eslint";

const INSTANCEOF_ERROR = {
  selector: "BinaryExpression[operator='instanceof'][right.name='Error']",
  message: "Use isError(): under Jest, errors of Node's modules are no instances of Error.",
};

// On Node 20, `{ ...a, b }` takes 50 times as long as named fields, and its garbage survives
// collections of the young generation. Outside of functions, a literal is evaluated only once.
const LEADING_SPREAD = {
  selector: ":function ObjectExpression[properties.length>1] > SpreadElement:first-child",
  message: "An object that begins with a spread is slow: write its fields, or use withFields().",
};

const PURE = {
  // What decides must not do: no I/O, no clock, no chance, no waiting.
  files: ["src/raft/**/*.ts", "src/gossip/**/*.ts", "src/groups/**/*.ts", "src/dispatch/**/*.ts"],
  ignores: ["**/*.test.ts", "src/dispatch/testing/**"],
  rules: {
    "no-restricted-imports": ["error", { patterns: ["node:*"], paths: builtinModules }],
    "no-restricted-globals": [
      "error",
      "Date",
      "performance",
      "process",
      "Promise",
      "globalThis",
      "queueMicrotask",
      "setTimeout",
      "setInterval",
      "setImmediate",
      "crypto",
    ],
    "no-restricted-properties": ["error", { object: "Math", property: "random" }],
    "no-restricted-syntax": [
      "error",
      "AwaitExpression",
      "ImportExpression",
      "FunctionDeclaration[async=true]",
      "FunctionExpression[async=true]",
      "ArrowFunctionExpression[async=true]",
    ],
  },
};

const BROWSER = {
  // What a web page loads has nothing of Node's.
  files: ["src/base/**/*.ts", "src/browser/**/*.ts", "src/console/**/*.{ts,tsx}"],
  ignores: ["**/*.test.ts"],
  rules: {
    "no-restricted-imports": ["error", { patterns: ["node:*"], paths: builtinModules }],
    "no-restricted-globals": ["error", "Buffer", "process", "setImmediate", "global", "require"],
  },
};

const JEST = {
  // The command line does not run in Jest.
  files: ["src/**/*.ts"],
  ignores: ["**/*.test.ts", "**/*.system.ts", "src/*/testing/**", "src/cli/**"],
  rules: {
    "no-restricted-syntax": ["error", INSTANCEOF_ERROR],
  },
};

const HOT = {
  // Every record or request passes through these folders.
  files: ["src/{client,grpc,http,service,replica,transport}/**/*.ts"],
  ignores: [
    ...JEST.ignores,
    "src/http/openapi/**",
    "src/transport/{gossip,serf-rpc}/**",
    "src/transport/port/tls-listener.ts",
  ],
  rules: { "no-restricted-syntax": ["error", INSTANCEOF_ERROR, LEADING_SPREAD] },
};

const HOT_AND_PURE = {
  // A later setting of a rule replaces an earlier one.
  files: ["src/raft/**/*.ts"],
  ignores: JEST.ignores,
  rules: { "no-restricted-syntax": [...PURE.rules["no-restricted-syntax"], LEADING_SPREAD] },
};

const CONSOLE = {
  // Text of users stays text.
  files: ["src/console/**/*.{ts,tsx}"],
  rules: {
    "no-restricted-syntax": [
      "error",
      {
        selector:
          ":matches(Identifier, JSXIdentifier)[name=/^(dangerouslySetInnerHTML|innerHTML|outerHTML|insertAdjacentHTML)$/]",
        message: "The console never turns a string into markup: render elements.",
      },
    ],
  },
};

export default tseslint.config(
  {
    ignores: [
      "dist/**",
      "dist.*/**",
      "bench/.data-*/**",
      "coverage/**",
      "src/api/gen/**",
      "test/system/interop/runners/**",
      "node_modules/**",
    ],
  },
  tseslint.configs.strictTypeChecked,
  {
    languageOptions: { parserOptions: { projectService: true } },
    rules: {
      "@typescript-eslint/restrict-template-expressions": [
        "error",
        { allowNumber: true, allowBoolean: true },
      ],
      "@typescript-eslint/no-non-null-assertion": "error",
      "@typescript-eslint/no-confusing-void-expression": ["error", { ignoreArrowShorthand: true }],
      "@typescript-eslint/switch-exhaustiveness-check": "error",
      "@typescript-eslint/consistent-type-imports": "error",
      "no-console": "error",
    },
  },
  {
    // node:test's `test` and `it` return promises that the runner itself awaits.
    files: ["**/*.test.ts", "**/*.system.ts", "test/**/*.ts"],
    rules: {
      "@typescript-eslint/no-floating-promises": [
        "error",
        {
          allowForKnownSafeCalls: [
            {
              from: "package",
              package: "node:test",
              name: [
                "test",
                "it",
                "describe",
                "suite",
                "before",
                "after",
                "beforeEach",
                "afterEach",
              ],
            },
          ],
        },
      ],
    },
  },
  { files: ["**/*.mjs", "**/*.js"], ...tseslint.configs.disableTypeChecked },
  {
    files: ["scripts/**", "bench/**", "examples/**", "src/cli/**"],
    rules: { "no-console": "off" },
  },
  JEST,
  HOT,
  PURE,
  HOT_AND_PURE,
  BROWSER,
  CONSOLE,
);
