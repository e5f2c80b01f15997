/** Checks the links of Markdown pages. */
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";

/** The anchors that GitHub gives to the headings of a page. */
function findAnchors(markdown: string): string[] {
  const headings = markdown.replaceAll(/^```[^]*?^```/gm, "").matchAll(/^#+ (.*)$/gm);
  return [...headings].map(([, text = ""]) =>
    text
      .toLowerCase()
      .replaceAll(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );
}

/** `page` is the absolute path of the file that has the link. */
export function leadsSomewhere(page: string, link: string): boolean {
  const [path = "", anchor] = link.split("#");
  const file = path === "" ? page : join(dirname(page), path);
  if (!existsSync(file)) return false;
  return anchor === undefined || findAnchors(readFileSync(file, "utf8")).includes(anchor);
}

/** Targets of links and of images, without those of code blocks. */
export function findLinks(markdown: string): string[] {
  const prose = markdown.replaceAll(/^```[^]*?^```/gm, "").replaceAll(/`[^`\n]*`/g, "");
  return [...prose.matchAll(/\]\(([^)\s]+)\)/g)].map((match) => match[1] ?? "");
}

export function findBrokenLinks(page: string): string[] {
  const links = findLinks(readFileSync(page, "utf8"));
  return links.filter((link) => !/^https?:/.test(link) && !leadsSomewhere(page, link));
}
