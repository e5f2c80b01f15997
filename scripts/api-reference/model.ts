/** Reads the public declarations with TypeDoc. */
import assert from "node:assert/strict";
import { join } from "node:path";
import {
  Application,
  Comment,
  type DeclarationReflection,
  makeRecursiveVisitor,
  type ProjectReflection,
  type Reflection,
  ReflectionKind,
  type SignatureReflection,
  type SomeType,
  TSConfigReader,
} from "typedoc";

import { root } from "../layout.mjs";
import { IMPORTS } from "./contents.ts";

const LINE_DIGITS_MAX = 6;

export async function readProject(): Promise<ProjectReflection> {
  const app = await Application.bootstrapWithPlugins(
    {
      // Entry points are globs, which need forward slashes on Windows too.
      entryPoints: IMPORTS.map(({ folder }) =>
        join(root, "src/clients", folder, "index.ts").replaceAll("\\", "/"),
      ),
      tsconfig: join(root, "tsconfig.build.json"),
      plugin: ["typedoc-plugin-missing-exports"],
      excludeExternals: true,
      excludeInternal: true,
      // Only `originOf` uses the sources. Without git, TypeDoc demands a template for their links.
      disableGit: true,
      sourceLinkTemplate: "{path}",
      skipErrorChecking: true,
      // Defaults are prose, such as "1 MiB", and not code.
      jsDocCompatibility: { defaultTag: false },
      readme: "none",
      sort: [],
      logLevel: "Error",
    },
    [new TSConfigReader()],
  );
  const project = await app.convert();
  assert.ok(project !== undefined && !app.logger.hasErrors(), "TypeDoc failed");
  return project;
}

/** The named types in the type or the signatures of a declaration, not counting its members. */
export function typesUsedBy(declaration: DeclarationReflection): DeclarationReflection[] {
  return namedTypesIn([declaration.type, ...declaration.getAllSignatures().flatMap(typesOf)]);
}

export function typesOf({ parameters = [], type }: SignatureReflection): (SomeType | undefined)[] {
  return [...parameters.filter(isArgument).map((each) => each.type), type];
}

export function namedTypesIn(types: readonly (SomeType | undefined)[]): DeclarationReflection[] {
  const found = new Set<DeclarationReflection>();
  const visitor = makeRecursiveVisitor({
    reference({ reflection }) {
      if (reflection?.isDeclaration() === true) found.add(reflection);
    },
    reflection({ declaration: literal }) {
      for (const each of [literal, ...(literal.children ?? [])].flatMap(typesUsedBy)) {
        found.add(each);
      }
    },
  });
  for (const type of types) type?.visit(visitor);
  return [...found].filter((each) => each.kindOf(ReflectionKind.SomeExport));
}

/** The overloads with an example, reversed: TypeScript needs special cases first, and readers the common one. */
export function mainOverloadsOf({ signatures = [] }: DeclarationReflection): SignatureReflection[] {
  return signatures.filter(({ comment }) => comment?.getTag("@example") !== undefined).reverse();
}

/** TypeDoc gives a type without a comment that of a base type, or the introduction of its `index.ts`. */
export function ownCommentOf(type: DeclarationReflection): Comment | undefined {
  const summaryOf = ({ comment }: Reflection): string =>
    Comment.combineDisplayParts(comment?.summary);
  const inherited = namedTypesIn(type.extendedTypes ?? []).map(summaryOf);
  const summary = summaryOf(type);
  return summary.startsWith("# ") || inherited.includes(summary) ? undefined : type.comment;
}

export function isArgument({ name }: Reflection): boolean {
  return name !== "this";
}

/** In the order of the source, with inherited members last. */
export function membersOf({ children = [] }: DeclarationReflection): DeclarationReflection[] {
  return sortedBy(
    children.filter((member) => !member.name.startsWith("[")),
    (member) => `${Number(isInherited(member))} ${originOf(member)}`,
  );
}

export function isMethod({ signatures }: DeclarationReflection): boolean {
  return signatures !== undefined;
}

/** The implementation of an abstract method counts too, because the base class has its comment. */
export function isInherited(member: DeclarationReflection): boolean {
  return member.inheritedFrom !== undefined || abstractBaseOf(member) !== undefined;
}

/** The place in the source, which a member shares with its inherited copies. */
export function originOf(member: DeclarationReflection): string {
  const { fileName = "", line = 0 } = (abstractBaseOf(member) ?? member).sources?.[0] ?? {};
  return `${fileName}:${String(line).padStart(LINE_DIGITS_MAX, "0")}`;
}

function abstractBaseOf({ overwrites }: DeclarationReflection): DeclarationReflection | undefined {
  const base = overwrites?.reflection;
  return base?.isDeclaration() === true && base.flags.isAbstract ? base : undefined;
}

/** By code units, because `localeCompare` depends on the machine. */
export function sortedBy<T>(items: readonly T[], keyOf: (item: T) => string): T[] {
  return items.toSorted((a, b) => Number(keyOf(a) > keyOf(b)) - Number(keyOf(a) < keyOf(b)));
}
