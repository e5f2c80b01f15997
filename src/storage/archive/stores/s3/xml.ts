/** The XML that S3 sends: elements and text. Attributes are skipped, and a DOCTYPE is rejected. */

export interface XmlElement {
  readonly name: string;
  readonly children: XmlElement[];
  text: string;
}

const TOKEN = /<\?[^<>]*>|<(\/?)([A-Za-z_][\w.:-]*)(?:\s[^<>]*?)?(\/?)>|([^<]+)/y;
const ENTITY = /&(?:#(\d{1,7})|#x([\da-f]{1,6})|(amp|lt|gt|quot|apos));/gi;
const NAMED: Readonly<Record<string, string>> = {
  amp: "&",
  lt: "<",
  gt: ">",
  quot: '"',
  apos: "'",
};

/** The root element, or undefined if the text is not one complete document. */
export function parseXml(text: string): XmlElement | undefined {
  const document: XmlElement = { name: "", children: [], text: "" };
  const open = [document];
  for (let at = 0; at < text.length; at = TOKEN.lastIndex) {
    TOKEN.lastIndex = at;
    const match = TOKEN.exec(text);
    const parent = open.at(-1);
    if (match === null || parent === undefined) return undefined;
    const [, closes, name, isEmpty, content] = match;
    if (content !== undefined) parent.text += content.replace(ENTITY, character);
    if (name === undefined) continue;
    if (closes === "/") {
      if (open.pop()?.name !== name) return undefined;
      continue;
    }
    const element = { name, children: [], text: "" };
    parent.children.push(element);
    if (isEmpty !== "/") open.push(element);
  }
  const isComplete = open.length === 1 && document.text.trim() === "";
  return isComplete && document.children.length === 1 ? document.children[0] : undefined;
}

function character(entity: string, decimal?: string, hex?: string, name?: string): string {
  if (name !== undefined) return NAMED[name] ?? entity;
  const point = decimal === undefined ? parseInt(hex ?? "", 16) : Number(decimal);
  return point <= 0x10ffff ? String.fromCodePoint(point) : entity;
}

/** The text of the first child with this name. */
export function textOf(element: XmlElement | undefined, name: string): string | undefined {
  return element?.children.find((child) => child.name === name)?.text;
}

export function escapeXml(text: string): string {
  return text.replace(/[&<>"'\r\n]/g, (each) => `&#${each.charCodeAt(0)};`);
}
