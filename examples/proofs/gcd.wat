;; The greatest common divisor, by Euclid. The names of the parameters are those of the proof.
(module
  (func (export "gcd") (param $a i32) (param $b i32) (result i32)
    (block $done
      (loop $again
        (br_if $done (i32.eqz (local.get $b)))
        (i32.rem_u (local.get $a) (local.get $b))
        (local.set $a (local.get $b))
        (local.set $b)
        (br $again)))
    (local.get $a)))
