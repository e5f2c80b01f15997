;; Shortens a message to a few hundred bytes that have the same CRC-32C, by XOR alone.
;; After a change, run `node --import tsx scripts/assemble.ts`.
;;
;; A CRC is the remainder of the message, read as a polynomial, after a division by the CRC's
;; polynomial. Dividing by a multiple of that polynomial first does not change it. This multiple
;; has only six terms:
;;
;;     x^209 + x^144 + x^54 + x^39 + x^14 + 1
;;
;; Its square is a multiple too, and with coefficients modulo 2, squaring only doubles the exponents.
;; So they can count bytes instead of bits, or steps of any power of two of bytes. The long division
;; then needs no shifts: each byte of the quotient is the byte of the message XOR the bytes of the
;; quotient that are 65, 155, 170, 195 and 209 steps before it (209 minus each lower exponent).
;; None of them is nearer than 16 bytes, so a vector computes 16 at once.
(module
  ;; `crc32c-fold.ts` has the layout.
  (memory (export "memory") 5)

  ;; For each position in [$at, $end): XORs the five bytes before it into the next byte at $into.
  ;; Works on whole vectors, at least one, so it may go up to 15 bytes further.
  (func $subtract (param $into i32) (param $at i32) (param $end i32) (param $step i32)
    (local $back65 i32) (local $back155 i32) (local $back170 i32)
    (local $back195 i32) (local $back209 i32)
    (local.set $back65 (i32.mul (local.get $step) (i32.const 65)))
    (local.set $back155 (i32.mul (local.get $step) (i32.const 155)))
    (local.set $back170 (i32.mul (local.get $step) (i32.const 170)))
    (local.set $back195 (i32.mul (local.get $step) (i32.const 195)))
    (local.set $back209 (i32.mul (local.get $step) (i32.const 209)))
    (loop $vectors
      local.get $into
      (v128.load (local.get $into))
      (v128.load (i32.sub (local.get $at) (local.get $back209))) v128.xor
      (v128.load (i32.sub (local.get $at) (local.get $back195))) v128.xor
      (v128.load (i32.sub (local.get $at) (local.get $back170))) v128.xor
      (v128.load (i32.sub (local.get $at) (local.get $back155))) v128.xor
      (v128.load (i32.sub (local.get $at) (local.get $back65))) v128.xor
      v128.store
      (local.set $into (i32.add (local.get $into) (i32.const 16)))
      (local.set $at (i32.add (local.get $at) (i32.const 16)))
      (br_if $vectors (i32.lt_u (local.get $at) (local.get $end)))))

  ;; Divides the $length bytes at $message, and overwrites them. Writes the remainder to $remainder,
  ;; and returns its length: 209 steps, and up to 15 bytes.
  ;; The message must follow 209 steps of zeros, and have at least 209 steps and 16 bytes.
  (func (export "divide")
    (param $message i32) (param $length i32) (param $remainder i32) (param $step i32) (result i32)
    (local $quotientBytes i32) (local $rest i32) (local $restBytes i32)
    ;; The quotient has as many whole vectors as leave 209 steps.
    (local.set $quotientBytes
      (i32.and
        (i32.sub (local.get $length) (i32.mul (local.get $step) (i32.const 209)))
        (i32.const -16)))
    (local.set $rest (i32.add (local.get $message) (local.get $quotientBytes)))
    (local.set $restBytes (i32.sub (local.get $length) (local.get $quotientBytes)))

    ;; The quotient replaces the beginning of the message.
    (call $subtract (local.get $message) (local.get $message) (local.get $rest) (local.get $step))

    ;; The rest gets the same terms, but adds none itself: zeros take its place behind the quotient.
    (memory.copy (local.get $remainder) (local.get $rest) (local.get $restBytes))
    (memory.fill (local.get $rest) (i32.const 0) (local.get $restBytes))
    (call $subtract
      (local.get $remainder)
      (local.get $rest)
      (i32.add (local.get $rest) (local.get $restBytes))
      (local.get $step))
    (local.get $restBytes)))
