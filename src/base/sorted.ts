/**
 * A binary search for the first of `count` positions at which `holds` is true; `count` if there is
 * none. `holds` must be true for all later positions too.
 */
export function firstIndexWhere(count: number, holds: (at: number) => boolean): number {
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (holds(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}
