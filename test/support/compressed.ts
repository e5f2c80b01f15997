import { gzipSync } from "node:zlib";
import {
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  BatchBuilder,
  crc32c,
  limits,
  stampBatch,
} from "../../src/base/index.ts";
import type { ProducerStamp, RecordInput } from "../../src/base/index.ts";
import { encodeLz4 } from "../../src/storage/compression/index.ts";

/** The same batch with its records in one gzip block, or in the given block. */
export function compressed(
  batch: Uint8Array,
  block: Uint8Array = gzipSync(batch.subarray(BATCH_OVERHEAD_BYTES)),
  codec: number = BATCH_CODEC.gzip,
): Uint8Array {
  const packed = Buffer.concat([batch.subarray(0, BATCH_OVERHEAD_BYTES), block]);
  packed.writeInt32BE(packed.length - 12, 8);
  packed.writeInt16BE(codec, 21);
  packed.writeUInt32BE(crc32c(packed, 21), 17);
  return packed;
}

const LITERAL_BYTES_MAX = 65_536;

/** A raw snappy block that contains the bytes as they are. */
export function asSnappy(bytes: Uint8Array): Uint8Array {
  const parts: Uint8Array[] = [];
  const length: number[] = [];
  for (let rest = bytes.length; ; rest >>>= 7) {
    length.push(rest < 128 ? rest : (rest & 127) | 128);
    if (rest < 128) break;
  }
  parts.push(Uint8Array.from(length));
  for (let at = 0; at < bytes.length; at += LITERAL_BYTES_MAX) {
    const literal = bytes.subarray(at, at + LITERAL_BYTES_MAX);
    const last = literal.length - 1;
    parts.push(Uint8Array.of(61 << 2, last, last >>> 8), literal);
  }
  return Buffer.concat(parts);
}

/** An lz4 frame that contains the bytes as they are, in one block. */
export function asLz4(bytes: Uint8Array): Uint8Array {
  const size = Buffer.alloc(4);
  size.writeUInt32LE(bytes.length + 0x80000000);
  const head = Buffer.from("04224d18607082", "hex");
  return Buffer.concat([head, size, bytes, Buffer.alloc(4)]);
}

/** A zstd frame without a content size. Blocks of one repeated byte are runs, the others are plain. */
export function asZstd(bytes: Uint8Array, windowLog = 21): Uint8Array {
  const parts: Uint8Array[] = [Uint8Array.of(0x28, 0xb5, 0x2f, 0xfd, 0, (windowLog - 10) << 3)];
  const head = (size: number, type: number): Uint8Array =>
    Uint8Array.of((size << 3) | type, size >>> 5, size >>> 13);
  for (let at = 0; at < bytes.length; at += 4_096) {
    const block = bytes.subarray(at, at + 4_096);
    const isRun = Buffer.compare(block.subarray(1), block.subarray(0, -1)) === 0;
    parts.push(head(block.length, isRun ? 2 : 0), isRun ? block.subarray(0, 1) : block);
  }
  return Buffer.concat([...parts, head(0, 1)]);
}

/** A frame that decoders of lz4 and zstd ignore. */
export const SKIPPABLE_FRAME: Uint8Array = Buffer.from("5a2a4d1803000000010203", "hex");

const ENCODERS = { gzip: gzipSync, lz4: encodeLz4, zstd: asZstd } as const;

/** A batch as Kafka's clients can write it: the size of its records is not checked. */
export function packed(
  records: readonly RecordInput[],
  codec: keyof typeof ENCODERS = "lz4",
  baseOffset = 0,
): Uint8Array {
  const builder = new BatchBuilder({ bytesMax: 2 ** 30 });
  for (const record of records) builder.addChecked(record, 1);
  const plain = builder.finish();
  const encode = ENCODERS[codec];
  const batch = compressed(plain, encode(plain.subarray(BATCH_OVERHEAD_BYTES)), BATCH_CODEC[codec]);
  stampBatch(batch, baseOffset, 1);
  return batch;
}

/** A copy of a compressed batch whose header claims another number of records. */
export function withCount(batch: Uint8Array, count: number): Uint8Array {
  const header = Buffer.from(batch.subarray(0, BATCH_OVERHEAD_BYTES));
  header.writeInt32BE(count - 1, 23);
  header.writeInt32BE(count, 57);
  return compressed(header, batch.subarray(BATCH_OVERHEAD_BYTES), header.readInt16BE(21));
}

/** A copy of a compressed batch with another producer stamp. */
export function withStamp(batch: Uint8Array, { id, epoch, sequence }: ProducerStamp): Uint8Array {
  const header = Buffer.from(batch.subarray(0, BATCH_OVERHEAD_BYTES));
  header.writeBigInt64BE(BigInt(id), 43);
  header.writeInt16BE(epoch, 51);
  header.writeInt32BE(sequence, 53);
  return compressed(header, batch.subarray(BATCH_OVERHEAD_BYTES), header.readInt16BE(21));
}

/** About 16 KiB that decompress to almost 16 MiB, the maximum. */
export function largeWhenInflated(): Uint8Array {
  const value = Buffer.alloc(limits.recordBytesMax - 64);
  const builder = new BatchBuilder({ bytesMax: limits.inflatedBatchBytesMax });
  while (builder.count < 15) builder.add({ value }, 1);
  return compressed(builder.finish());
}
