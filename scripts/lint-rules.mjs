/** The project's own oxlint rules. `no-restricted-syntax` would have to repeat them in every override. */

/** Reports `const [a, b] = [x, y]`, which makes the reader pair names and values by position. */
const noTupleDeclaration = {
  create: (context) => ({
    VariableDeclarator(node) {
      const value = node.init?.type === "TSAsExpression" ? node.init.expression : node.init;
      if (node.id.type !== "ArrayPattern" || value?.type !== "ArrayExpression") return;
      if (value.elements.some((element) => element?.type === "SpreadElement")) return;
      context.report({ node, message: "Declare each variable separately." });
    },
  }),
};

/** The calls whose synchronous result a callback commonly discards. */
const SYNCHRONOUS = new Set(["add", "delete", "onChange", "push", "set", "setImmediate"]);

/** Reports `void work()`, which hides a promise from `no-floating-promises` and leaves its rejection unhandled. */
const noVoidCall = {
  create: (context) => ({
    "UnaryExpression[operator='void']"(node) {
      const { argument } = node;
      const call = argument.type === "ChainExpression" ? argument.expression : argument;
      if (call.type === "AssignmentExpression") return;
      if (SYNCHRONOUS.has((call.callee?.property ?? call.callee)?.name)) return;
      context.report({ node, message: "Start background work with detach() of #base." });
    },
  }),
};

export default {
  meta: { name: "proglog" },
  rules: { "no-tuple-declaration": noTupleDeclaration, "no-void-call": noVoidCall },
};
