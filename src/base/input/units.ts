/** The number of bytes in each size unit, keyed by its lower-case name. `ki` to `ti` are Kubernetes' spellings. */
const BYTE_UNITS: Readonly<Record<string, number>> = {
  "": 1,
  b: 1,
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  tb: 1e12,
  kib: 2 ** 10,
  mib: 2 ** 20,
  gib: 2 ** 30,
  tib: 2 ** 40,
  ki: 2 ** 10,
  mi: 2 ** 20,
  gi: 2 ** 30,
  ti: 2 ** 40,
};

/** Parses a size such as `4096`, `50KB` or `1.5 GiB` into bytes. Units are case-insensitive. */
export function parseSize(text: string): number | undefined {
  return parseWithUnit(text.toLowerCase(), BYTE_UNITS);
}

/**
 * Returns the error text for an ambiguous size such as `10G`, which is decimal in Kubernetes but binary in Docker and
 * the JVM. The text begins with "is ambiguous", and suggests `10GB` or `10GiB`. Returns undefined for other values.
 */
export function sizeAmbiguity(value: unknown): string | undefined {
  const match =
    typeof value === "string"
      ? /^(\d{1,16}(?:\.\d{1,16})?) ?([KMGT])$/.exec(value.toUpperCase())
      : null;
  if (match === null) return undefined;
  const size = `${match[1]}${match[2]}`;
  return `is ambiguous: write ${size}B (powers of 1000) or ${size}iB (powers of 1024)`;
}

/** Parses a number followed by one of `units`, and rounds the result to an integer. */
export function parseWithUnit(
  text: string,
  units: Readonly<Record<string, number>>,
): number | undefined {
  const match = /^(\d+(?:\.\d+)?) ?([A-Za-z]*)$/.exec(text);
  const unit = match?.[2] ?? "";
  if (match === null || !Object.hasOwn(units, unit)) return undefined;
  return Math.round(Number(match[1]) * (units[unit] ?? 1));
}
