/** Compares each export of a release with that of this version, in both directions of assignment. */
import assert from "node:assert/strict";
import { cpSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import ts from "typescript";
import { root } from "../../support/root.ts";
import { type Declarations, readDeclarations, rewriteDeclarations } from "./comparable.ts";
import { EXCEPTIONS, EXTRACTED_FROM, GROWING, OPEN_UNIONS } from "./exceptions.ts";
import { compile, unpack } from "./project.ts";

interface Manifest {
  readonly exports: Record<string, string | { readonly import: { readonly types: string } }>;
}

/** One line of the generated program. */
interface Check {
  readonly code: string;
  /** What an error in this line means. */
  readonly problem?: string;
  /** The exception that expects an error in this line, or in another of its lines. */
  readonly exception?: string;
}

export interface Comparison {
  readonly differences: readonly string[];
  /** The exceptions whose member or type is compatible, or does not exist. */
  readonly needless: readonly string[];
}

export function compareExports(project: string, release: string): Comparison {
  const exceptions = Object.keys(EXCEPTIONS[release] ?? {});
  const omitted = [...exceptions, ...OPEN_UNIONS];
  unpack(release, "declarations", join(project, "released"));
  cpSync(join(root, "package.json"), join(project, "current", "package.json"));
  cpSync(join(root, "dist"), join(project, "current", "dist"), {
    recursive: true,
    filter: (path) => /(\.d\.ts|package\.json)$/.test(path) || statSync(path).isDirectory(),
  });
  const released = readDeclarations(join(project, "released"));
  const current = readDeclarations(join(project, "current"));
  // `any` would also hide differences in the types that are derived from an alias. An open union is derived itself.
  const standInOf = (name: string): string =>
    OPEN_UNIONS.includes(name) ? "any" : (released.aliases.get(name) ?? assert.fail(name));
  rewriteDeclarations(released, {
    omitted,
    standInOf,
    probeOf: (name) => probeOf("Released", name),
    hasStrictMethods: true,
  });
  rewriteDeclarations(current, {
    omitted,
    standInOf,
    probeOf: (name) => probeOf("Current", name),
    isAddition: (declarer, member) => {
      const owner = released.names.has(declarer)
        ? declarer
        : (EXTRACTED_FROM[declarer] ?? declarer);
      return (
        (released.names.has(owner) || GROWING.includes(owner)) &&
        !released.names.has(`${owner}.${member}`)
      );
    },
  });

  const checks = [
    ...exportChecks(project, released),
    ...OPEN_UNIONS.map(openUnionCheck),
    ...exceptions.flatMap(exceptionChecks),
  ];
  writeFileSync(join(project, "checks.mts"), checks.map(({ code }) => code).join("\n"));
  const failed = compile(project, ["checks.mts"]).map(({ file, line, text }) => {
    assert.equal(file, "checks.mts", text);
    return { ...checks[line - 1], text: text.replaceAll(`${project}/`, "") };
  });
  return {
    differences: failed
      .filter(({ exception }) => exception === undefined)
      .map(({ problem, text }) => `${problem}\n${text}`),
    needless: exceptions.filter((name) => !failed.some(({ exception }) => exception === name)),
  };
}

function exportChecks(project: string, { program }: Declarations): Check[] {
  const folder = join(project, "released");
  const { exports } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8")) as Manifest;
  const checker = program.getTypeChecker();
  return Object.entries(exports).flatMap(([entry, target]) => {
    if (typeof target === "string") return [];
    const { types } = target.import;
    const file = program.getSourceFile(join(folder, types)) ?? assert.fail(types);
    const symbols = checker.getExportsOfModule(checker.getSymbolAtLocation(file) ?? assert.fail());
    assert.ok(symbols.length > 0, `${entry} has exports`);
    const from = (side: string): string =>
      `import("./${join(side, types).replace(/\.d\.ts$/, ".js")}")`;
    return symbols.flatMap((symbol) => {
      const { flags, declarations = [] } = checker.getAliasedSymbol(symbol);
      assert.ok(declarations.length > 0, `${symbol.name} is declared`);
      const title = `${symbol.name} of ${join("proglog", entry)}`;
      const name = `${symbol.name}${typeArgumentsOf(declarations)}`;
      const type = (side: string): string => `${from(side)}.${name}`;
      const value = (side: string): string => `typeof ${from(side)}.${symbol.name}`;
      return [
        ...(flags & ts.SymbolFlags.Type
          ? pairChecks(title, type("released"), type("current"))
          : []),
        ...(flags & ts.SymbolFlags.Value
          ? pairChecks(title, value("released"), value("current"))
          : []),
      ];
    });
  });
}

function pairChecks(title: string, released: string, current: string): Check[] {
  return [
    { code: assignment(current, released), problem: `${title} no longer fits its released type` },
    {
      code: assignment(released, current),
      problem: `${title} rejects values of its released type`,
    },
    // An assignment does not notice the removal of an optional field.
    {
      code: assignment(`keyof ${released}`, `keyof ${current}`),
      problem: `${title} has lost a field`,
    },
  ];
}

function openUnionCheck(name: string): Check {
  const code = assignment(probeOf("Released", name), probeOf("Current", name));
  return { code, problem: `${name} has lost a name` };
}

function exceptionChecks(exception: string): Check[] {
  const probes = [probeOf("Released", exception), probeOf("Current", exception)] as const;
  return [
    // Without these, a misspelt exception would cause an error, and so seem to apply.
    ...probes.map((probe) => ({ code: `declare global { interface ${probe} {} }` })),
    ...pairChecks(exception, ...probes).map(({ code }) => ({ code, exception })),
  ];
}

function assignment(from: string, to: string): string {
  return `void ((value: ${from}): ${to} => value);`;
}

/** A type parameter with a default gets none. */
function typeArgumentsOf(declarations: readonly ts.Declaration[]): string {
  const type = declarations.find((each) => !ts.isFunctionLike(each) && "typeParameters" in each);
  const parameters = (type as ts.InterfaceDeclaration | undefined)?.typeParameters ?? [];
  const types = parameters
    .filter((parameter) => parameter.default === undefined)
    .map(({ constraint }) => (constraint === undefined ? "string" : "any"));
  return types.length === 0 ? "" : `<${types.join(", ")}>`;
}

function probeOf(side: string, name: string): string {
  return `${side}_${name.replace(".", "_")}`;
}
