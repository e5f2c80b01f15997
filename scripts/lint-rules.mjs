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

export default {
  meta: { name: "proglog" },
  rules: { "no-tuple-declaration": noTupleDeclaration },
};
