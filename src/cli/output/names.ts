const NAMES_SHOWN_MAX = 10;

/** A list of names for a message. There can be 100,000 topics. */
export function namesInWords(names: readonly string[]): string {
  const shown = names.slice(0, NAMES_SHOWN_MAX).join(", ");
  const more = names.length - NAMES_SHOWN_MAX;
  return more > 0 ? `${shown} and ${more} more` : shown;
}
