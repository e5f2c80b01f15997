/** The options of reads, in both clients. Any other option is rejected, because it would be ignored. */

export const OFFSETS_OPTIONS = { timestampMs: true, consistency: true, signal: true } as const;
export const READ_OPTIONS = {
  signal: true,
  consistency: true,
  minOffset: true,
  decode: true,
} as const;
export const TOPIC_RECORDS_OPTIONS = {
  from: true,
  follow: true,
  limit: true,
  closeSignal: true,
  onIncomplete: true,
  decode: true,
  signal: true,
  consistency: true,
} as const;
export const RECORDS_OPTIONS: typeof TOPIC_RECORDS_OPTIONS & { readonly minOffset: true } = {
  ...TOPIC_RECORDS_OPTIONS,
  minOffset: true,
};
