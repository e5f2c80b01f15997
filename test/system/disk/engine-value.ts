/** The value that `engine.ts` writes for a serial number. */
export function valueOf(serial: number): string {
  return `${serial}:${"v".repeat((serial * 7919) % 400)}`;
}
