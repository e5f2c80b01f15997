/**
 * Shortens the manual for the package. The package omits the screenshots, and the pages of the API reference, whose
 * text is also in its type declarations. Links to those pages lead to the reference's index instead.
 *
 * npm packs the files of a checkout as they are, so `files` in package.json lists the complete manual, and this module
 * shortens a copy afterwards. A package manager that skips this step makes a larger package with working links.
 */
import * as fs from "node:fs";
import * as path from "node:path";

const IMAGES = "docs/images";
const API = "docs/reference/api";
const API_INDEX = `${API}/README.md`;

const GENERATED_NOTE = /^<!-- Generated.*\s+(# .*)/;
const INDEX_NOTE = `The installed package has only this index. To read about a name, hover over it in your editor, or search the type
declarations in \`dist/bundle/types\`. A checkout of proglog has the same text as pages.`;

/** A link, or an image with the blank lines after it. */
const LINK = /!\[[^\]]*\]\(([^)\s]+)\)\s*|\[([^\]]*)\]\(([^)\s]+)\)/g;

function isOmitted(name) {
  return name !== API_INDEX && [IMAGES, API].some((folder) => name.startsWith(`${folder}/`));
}

function withoutOmittedLinks(page, markdown) {
  const folder = path.posix.dirname(page);
  return markdown.replaceAll(LINK, (link, image, text, target) => {
    if (!isOmitted(path.posix.join(folder, (image ?? target).replace(/#.*/, "")))) return link;
    if (image !== undefined) return "";
    return page === API_INDEX ? text : `[${text}](${path.posix.relative(folder, API_INDEX)})`;
  });
}

/** Returns a file's content in the package, or undefined if the package omits it. `name` is its path, with `/`. */
export function packedContent(name, content) {
  if (isOmitted(name)) return undefined;
  if (!name.endsWith(".md")) return content;
  const text = withoutOmittedLinks(name, content.toString());
  return Buffer.from(
    name === API_INDEX ? text.replace(GENERATED_NOTE, `$1\n\n${INDEX_NOTE}`) : text,
  );
}

/** Shortens the manual in place. `folder` must be a temporary copy of the checkout. */
export function shortenManual(folder, below = "") {
  for (const entry of fs.readdirSync(path.join(folder, below), { withFileTypes: true })) {
    const name = path.posix.join(below, entry.name);
    const file = path.join(folder, name);
    if (entry.isDirectory()) {
      if (entry.name !== "node_modules") shortenManual(folder, name);
    } else if (isOmitted(name)) {
      fs.rmSync(file);
    } else if (name.endsWith(".md")) {
      fs.writeFileSync(file, packedContent(name, fs.readFileSync(file)));
    }
  }
}
