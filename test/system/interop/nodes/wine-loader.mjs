/**
 * Module hooks that take the `.ts` files of the checkout from one file with their compiled text.
 * They do not use the disk for each module, because every such call is slow under Wine.
 */
import { readFileSync } from "node:fs";
import { URL } from "node:url";

let root;
let modules;

export function initialize(data) {
  root = data.root;
  modules = JSON.parse(readFileSync(new URL(data.modules), "utf8"));
}

function sourceOf(url) {
  return url.startsWith(root) ? modules[url.slice(root.length)] : undefined;
}

export function resolve(specifier, context, next) {
  const isLayer = specifier.startsWith("#");
  if (!isLayer && !specifier.startsWith(".")) return next(specifier, context);
  const url = isLayer
    ? `${root}src/${specifier.slice(1)}/index.ts`
    : new URL(specifier, context.parentURL).href;
  return sourceOf(url) === undefined ? next(specifier, context) : { url, shortCircuit: true };
}

export function load(url, context, next) {
  const source = sourceOf(url);
  if (source === undefined) return next(url, context);
  return { format: "module", source, shortCircuit: true };
}
