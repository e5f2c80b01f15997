;; Shortens a message to a few hundred bytes that have the same CRC, by XOR alone.
;; After a change, run `node --import tsx scripts/assemble.ts`.
;;
;; A CRC is the remainder of the message, read as a polynomial, after a division by the CRC's
;; polynomial. Dividing by a multiple of that polynomial first does not change it. `fold.ts` has
;; multiples with only six terms, such as this one for CRC-32C:
;;
;;     x^209 + x^144 + x^54 + x^39 + x^14 + 1
;;
;; Its square is a multiple too, and with coefficients modulo 2, squaring only doubles the exponents.
;; So they can count bytes instead of bits, or steps of any power of two of bytes. The long division
;; then needs no shifts: each byte of the quotient is the byte of the message XOR the bytes of the
;; quotient that are 65, 155, 170, 195 and 209 steps before it (209 minus each lower exponent).
;; None of them is nearer than 16 bytes, so a vector computes 16 at once.
(module
  ;; `fold.ts` has the layout.
  (memory (export "memory") 5)

  ;; The five distances in steps, as bytes at $divisor. The last one is the degree.
  (func $distance (param $divisor i32) (param $term i32) (param $step i32) (result i32)
    (i32.mul (local.get $step) (i32.load8_u (i32.add (local.get $divisor) (local.get $term)))))

  ;; For each position in [$at, $end): XORs the five bytes before it into the next byte at $into.
  ;; Works on whole vectors, at least one, so it may go up to 15 bytes further.
  (func $subtract
    (param $divisor i32) (param $into i32) (param $at i32) (param $end i32) (param $step i32)
    (local $back0 i32) (local $back1 i32) (local $back2 i32) (local $back3 i32) (local $back4 i32)
    (local.set $back0 (call $distance (local.get $divisor) (i32.const 0) (local.get $step)))
    (local.set $back1 (call $distance (local.get $divisor) (i32.const 1) (local.get $step)))
    (local.set $back2 (call $distance (local.get $divisor) (i32.const 2) (local.get $step)))
    (local.set $back3 (call $distance (local.get $divisor) (i32.const 3) (local.get $step)))
    (local.set $back4 (call $distance (local.get $divisor) (i32.const 4) (local.get $step)))
    (loop $vectors
      local.get $into
      (v128.load (local.get $into))
      (v128.load (i32.sub (local.get $at) (local.get $back4))) v128.xor
      (v128.load (i32.sub (local.get $at) (local.get $back3))) v128.xor
      (v128.load (i32.sub (local.get $at) (local.get $back2))) v128.xor
      (v128.load (i32.sub (local.get $at) (local.get $back1))) v128.xor
      (v128.load (i32.sub (local.get $at) (local.get $back0))) v128.xor
      v128.store
      (local.set $into (i32.add (local.get $into) (i32.const 16)))
      (local.set $at (i32.add (local.get $at) (i32.const 16)))
      (br_if $vectors (i32.lt_u (local.get $at) (local.get $end)))))

  ;; Divides the $length bytes at $message, and overwrites them. Writes the remainder to $remainder,
  ;; and returns its length: as many steps as the degree, and up to 15 bytes.
  ;; The message must follow that many steps of zeros, and be at least 16 bytes longer.
  (func (export "divide") (param $divisor i32)
    (param $message i32) (param $length i32) (param $remainder i32) (param $step i32) (result i32)
    (local $quotientBytes i32) (local $rest i32) (local $restBytes i32)
    ;; The quotient has as many whole vectors as leave room for the remainder.
    (local.set $quotientBytes
      (i32.and
        (i32.sub
          (local.get $length)
          (call $distance (local.get $divisor) (i32.const 4) (local.get $step)))
        (i32.const -16)))
    (local.set $rest (i32.add (local.get $message) (local.get $quotientBytes)))
    (local.set $restBytes (i32.sub (local.get $length) (local.get $quotientBytes)))

    ;; The quotient replaces the beginning of the message.
    (call $subtract
      (local.get $divisor) (local.get $message) (local.get $message) (local.get $rest) (local.get $step))

    ;; The rest gets the same terms, but adds none itself: zeros take its place behind the quotient.
    (memory.copy (local.get $remainder) (local.get $rest) (local.get $restBytes))
    (memory.fill (local.get $rest) (i32.const 0) (local.get $restBytes))
    (call $subtract
      (local.get $divisor)
      (local.get $remainder)
      (local.get $rest)
      (i32.add (local.get $rest) (local.get $restBytes))
      (local.get $step))
    (local.get $restBytes)))
