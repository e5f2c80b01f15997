import { BATCH_CODEC } from "../../src/base/index.ts";

/** `SAMPLE` in one compressed block. */
export interface Sample {
  readonly name: string;
  readonly codec: number;
  readonly block: Buffer;
}

function sampleOf(name: string, codec: number, base64: string): Sample {
  return { name, codec, block: Buffer.from(base64, "base64") };
}

/** Text that repeats itself, bytes that do not, and a long run of zeros. */
export const SAMPLE: Buffer = Buffer.concat([
  Buffer.from(Array.from({ length: 40 }, (_, i) => `order ${i} is paid\n`).join("")),
  Buffer.from(noise(100)),
  Buffer.alloc(3_000),
]);

/** The low bytes of the generator MINSTD. */
function noise(length: number): number[] {
  let state = 1;
  return Array.from({ length }, () => (state = (state * 48_271) % 2_147_483_647) & 255);
}

/** Written by the reference libraries: google/snappy's format by Rust's snap, lz4 1.10, zstd 1.5. */
export const SAMPLES: readonly Sample[] = [
  sampleOf(
    "snappy",
    BATCH_CODEC.snappy,
    "uh08b3JkZXIgMCBpcyBwYWlkCgkQADE6EAAAMjoQAAAzOhAAADQ6EAAANToQAAA2OhAAADc6EAAAODoQAAA5OhAAADFCoQA+ogAAMT6jAAAxPqQAADE+pQAAMT6mAAAxPqcAADE+qAAAMT6pAAAxPqoAADI+qgAAMj6qAAAyPqoAADI+qgAAMj6qAAAyPqoAADI+qgAAMj6qAAAyPqoAADI+qgAAMz6qAAAzPqoAADM+qgAAMz6qAAAzPqoAADM+qgAAMz6qAAAzPqoAADM+qgAAMxmq8GmP4kZ98SNRWcN/I2+rTakDKTKPz+RhhFe5VDp0kxuF1Ju+ONcELcOhlrYrEdAHo5Cd3AncFQPgh6Rbg43e0af/lJ0SV4FcbGT+D31wI5DvfpG814LIDIlP8qKTwjDienmXFmDTAAAAAAAA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQA/gQAxgQA",
  ),
  sampleOf(
    "lz4 with all options",
    BATCH_CODEC.lz4,
    "BCJNGHxAug4AAAAAAAA+KwEAAPIBb3JkZXIgMCBpcyBwYWlkChAAGzEQABsyEAAbMxAAGzQQABs1EAAbNhAAGzcQABs4EAAbORAAHTGhAAyiABwxowAcMaQAHDGlABwxpgAcMacAHDGoABwxqQAcMaoAHDKqABwyqgAcMqoAHDKqABwyqgAcMqoAHDKqABwyqgAcMqoAHDKqABwzqgAcM6oAHDOqABwzqgAcM6oAHDOqABwzqgAcM6oAHDOqABYz/gH/V4/iRn3xI1FZw38jb6tNqQMpMo/P5GGEV7lUOnSTG4XUm7441wQtw6GWtisR0AejkJ3cCdwVA+CHpFuDjd7Rp/+UnRJXgVxsZP4PfXAjkO9+kbzXgsgMiU/yopPCMOJ6eZcWYNMAAAIA//////////////+pUAAAAAAAF+ERAwAAAADgX+Jd",
  ),
  sampleOf(
    "lz4",
    BATCH_CODEC.lz4,
    "BCJNGGBAgicBAADyAW9yZGVyIDAgaXMgcGFpZAoQABsxEAAbMhAAGzMQABs0EAAbNRAAGzYQABs3EAAbOBAAHDmQAA2hAAyiABwxowAcMaQAHDGlABwxpgAcMacAHDGoABwxqQAcMaoAHDKqAB0yTAEMqgAcMqoAHDKqABwyqgAcMqoAHDKqABwyqgAcMqoAHDOqABwzqgAdM/cBDKoAHDOqABwzqgAcM6oAHDOqABwzqgAWM6oA/1aP4kZ98SNRWcN/I2+rTakDKTKPz+RhhFe5VDp0kxuF1Ju+ONcELcOhlrYrEdAHo5Cd3AncFQPgh6Rbg43e0af/lJ0SV4FcbGT+D31wI5DvfpG814LIDIlP8qKTwjDienmXFmDTAAEA//////////////+qUAAAAAAAAAAAAA==",
  ),
  sampleOf(
    "zstd",
    BATCH_CODEC.zstd,
    "KLUv/WS6DV0HALQJb3JkZXIgMCBpcyBwYWlkCjEyMzQ1Njc4OTExMTExMTExMTIyMjIyMjIyMjIzMzMzMzMzMzMzj+JGffEjUVnDfyNvq02pAykyj8/kYYRXuVQ6dJMbhdSbvjjXBC3DoZa2KxHQB6OQndwJ3BUD4IekW4ON3tGn/5SdEleBXGxk/g99cCOQ736RvNeCyAyJT/Kik8Iw4np5lxZg0wApIHCDgtIDJe3gA2YRQQ7CIIIchCESOYRFBLkIQyRyCIsIchEWIi2QY4GwVYioQi4VwlAhcgo5UwiXQow0M510p2M66U7HOtld6MwMEQzhTet0",
  ),
];

/**
 * A batch of three records with the keys `key-0` to `key-2`, as Apache Kafka's Java client 4.4.0
 * writes it with each codec.
 */
export const JAVA_BATCHES: Readonly<Record<"gzip" | "snappy" | "lz4" | "zstd", Buffer>> = {
  gzip: Buffer.from(
    "AAAAAAAAAAAAAACX/////wLazJD6AAEAAAACAAABi8/laAAAAAGLz+VoAv//////////////////AAAAAx+LCAAAAAAAAP/bwMjAwMCVnVqpazCDsVopvygltUjJykBHqbgksSRVyUqpIDEzRUlHKS8fzEtMSk5JTUvPIEQr1TJsYGRgYgKbbIhksiF1TGZhAZtshGSyERVMBgCj/H5HDgEAAA==",
    "base64",
  ),
  snappy: Buffer.from(
    "AAAAAAAAAAAAAACn/////wKM3+NoAAIAAAACAAABi8/laAAAAAGLz+VoAv//////////////////AAAAA4JTTkFQUFkAAAAAAQAAAAEAAABijgKosAEAAAAKa2V5LTCYAXsib3JkZXIiOjAsInN0YXRlIjoicGFpZCIsIm5vdAEOHGFiY2RlZmdofggAHCJ9ALABAAICBVoAMR1aADH+WgAJWgQEBAVaADIdWgAy7loADVo=",
    "base64",
  ),
  lz4: Buffer.from(
    "AAAAAAAAAAAAAACi/////wLziaFjAAMAAAACAAABi8/laAAAAAGLz+VoAv//////////////////AAAAAwQiTRhgQIJiAAAA8RuwAQAAAAprZXktMJgBeyJvcmRlciI6MCwic3RhdGUiOiJwYWlkIiwibm8OAI9hYmNkZWZnaAgADYEifQCwAQACAloAFzFaAB8xWgAzIQQEWgAXMloAHzJaACtQZ2gifQAAAAAA",
    "base64",
  ),
  zstd: Buffer.from(
    "AAAAAAAAAAAAAACU/////wLOgJdgAAQAAAACAAABi8/laAAAAAGLz+VoAv//////////////////AAAAAyi1L/0AWLwCAAQEsAEAAAAKa2V5LTCYAXsib3JkZXIiOjAsInN0YXRlIjoicGFpZCIsIm5vYWJjZGVmZ2gifQCwAQACAjExBAQyMggAAJCAeIGAAxCDKLog8BXMFcIsAwEAAA==",
    "base64",
  ),
};
