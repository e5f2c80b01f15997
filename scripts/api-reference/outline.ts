/** Gives each declaration one place in the reference. */
import assert from "node:assert/strict";
import type { DeclarationReflection, ProjectReflection, Reflection } from "typedoc";

import { DESCRIBED_ELSEWHERE, type Import, IMPORTS } from "./contents.ts";
import {
  isInherited,
  isMethod,
  mainOverloadsOf,
  membersOf,
  namedTypesIn,
  originOf,
  sortedBy,
  typesOf,
  typesUsedBy,
} from "./model.ts";

export interface Section {
  readonly declaration: DeclarationReflection;
  readonly page: string;
  readonly level: number;
  readonly title: string;
}

/** In the order of the pages. */
export type Outline = ReadonlyMap<Reflection, Section>;

interface Selection {
  readonly entry: Import;
  readonly main: readonly DeclarationReflection[];
  readonly others: readonly DeclarationReflection[];
}

/** The exports of an import, and the types that they use. */
function select(project: ProjectReflection, entry: Import): Selection {
  const children = project.children?.find(({ name }) => name === entry.folder)?.children ?? [];
  const exported = children.filter((each) => !each.isReference() && each.name !== "<internal>");
  const main = entry.main.map(
    (name) =>
      exported.find((each) => each.name === name) ??
      assert.fail(`${entry.name} does not export ${name}`),
  );
  const isShown = ({ name }: Reflection): boolean => !Object.hasOwn(DESCRIBED_ELSEWHERE, name);
  const all = new Set(exported.filter(isShown));
  for (const declaration of all) {
    const used = [declaration, ...membersOf(declaration)].flatMap(typesUsedBy);
    for (const type of used.filter(isShown)) all.add(type);
  }
  const others = [...all].filter((each) => !main.includes(each));
  return { entry, main, others: sortedBy(others, ({ name }) => name) };
}

/**
 * An inherited method is shown once: with the type that declares it, or else with the first that has it. If that type
 * has it from a base that is shown too, the base gets it.
 */
function methodsToShow(types: readonly DeclarationReflection[]): Set<DeclarationReflection> {
  const methods = types.flatMap(membersOf).filter(isMethod);
  const byOrigin = new Map<string, DeclarationReflection>();
  for (const method of methods) {
    const first = byOrigin.get(originOf(method));
    if (!isInherited(method) || first === undefined || isBaseOf(method.parent, first.parent)) {
      byOrigin.set(originOf(method), method);
    }
  }
  return new Set(byOrigin.values());
}

function isBaseOf(base: Reflection | undefined, type: Reflection | undefined): boolean {
  const bases = type?.isDeclaration() === true ? (type.extendedTypes ?? []) : [];
  return bases.some((each) => each.type === "reference" && each.reflection === base);
}

/** Options follow the first method that takes them, unless they have only a `signal`. */
function isOptions(type: DeclarationReflection): boolean {
  return (
    type.name.endsWith("Options") &&
    membersOf(type)
      .map(({ name }) => name)
      .join() !== "signal"
  );
}

export function outlineOf(project: ProjectReflection): Outline {
  const selections = IMPORTS.map((entry) => select(project, entry));
  const methods = methodsToShow(selections.flatMap(({ main, others }) => [...main, ...others]));
  const outline = new Map<Reflection, Section>();
  const place = (declaration: DeclarationReflection, page: string, level: number): void => {
    if (outline.has(declaration)) return;
    const owner = methods.has(declaration) ? `${declaration.parent?.name ?? ""}.` : "";
    const title = `${owner}${declaration.name}${isMethod(declaration) ? "()" : ""}`;
    outline.set(declaration, { declaration, page, level, title });
    const overloads = mainOverloadsOf(declaration);
    const used =
      overloads.length > 0 ? namedTypesIn(overloads.flatMap(typesOf)) : typesUsedBy(declaration);
    const options = used.filter(isOptions);
    const own = membersOf(declaration).filter((member) => methods.has(member));
    for (const each of [...options, ...own]) place(each, page, level + 1);
  };
  for (const { entry, main, others } of selections) {
    for (const declaration of main) place(declaration, entry.page, 2);
    for (const declaration of others) place(declaration, entry.typesPage ?? entry.page, 2);
  }
  return outline;
}
