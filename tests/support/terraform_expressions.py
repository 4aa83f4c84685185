"""Generates random Terraform expressions and typed variables. Most operands have a fitting type, and some do not."""

import re
from random import Random

# In a form, @s stands for a string, @n a number, @b a bool, @l a sequence, @m a map or object, and @a any of them.
# @x has the kind of the whole form, and @y is one random kind throughout the form. Alternatives end in " ; ".
LITERALS = {
    "s": r""""a" ; "b" ; "a" ; "" ; "1" ; "10" ; "true" ; "my_shop.Orders-2" ; " a b " ; "a,b,,a" ; "-" ; "01" ; "1.50"
        "a\n" ; "<&>\"\\" ; "$${a}%%{b}" ; tostring(null) ; @u""",
    "u": r'''"é" ; "e\u0301" ; "straße ßa" ; "İı" ; "ΟΔΟΣ" ; "ǆ" ; "日本a" ; "👩‍👩‍👧" ; "\U0001F1E9\U0001F1EA" ; "a\r\n"
        "\u001f a\u00a0" ; "\u2028\u0008\u007f" ; "a–b«c" ; ".5" ; "5." ; "+1e2" ; "0x10" ; "1_0" ; "Inf" ; "1p2"
        "True" ; "0" ; "١" ; "$$${1}" ; "$a%b$$" ; "\\u0041" ; "# /* a */" ; "\u000b" ; "µÿ"''',
    "n": """0 ; 1 ; 2 ; 0 ; 1 ; 2 ; 3 ; -1 ; -7 ; 10 ; 9 ; 1.0 ; 0.1 ; 0.7 ; 2.5 ; 007 ; 1e3 ; 1.5E-7 ; 1234567
        12345678901234567890123 ; tonumber(null)""",
    "b": "true ; false ; true ; false ; true ; false ; tobool(null)",
    "l": '[] ; ["b", "a", "b"] ; [10, 9] ; [@y] ; [@y, @y] ; [{ a = @y }, { a = @y }] ; tolist([]) ; toset([@s, @s])',
    "m": '{} ; { a = @y } ; { b = @y, a = @y } ; { a = @s, "1" : @n } ; tomap({ a = @s })',
    "r": r"""a ; b* ; . ; ^ ; $ ; [^a-z] ; [^[:alnum:]] ; [_[:upper:]] ; \\d+ ; \\W ; \\s ; \\b ; \\B ; \\pL ; \\Z ; \\z
        (a|) ; | ; a*? ; a{,2} ; a{1,2} ; (?i) ; (?=a) ; (a)\\1 ; a++ ; .* ; \\. ; [\\b] ; []a] ; [\\w-] ; (?:O) ; é""",
    "v": "%s ; %d ; %v ; %v ; %3s ; %-3s ; %03s ; %03d ; %-4d ; %-03d ; %q ; %.1f ; %[1]s ; %%%s ; %",
    "o": "+ ; - ; * ; / ; %",
    "c": "< ; <= ; > ; >= ; == ; !=",
    "w": r"a ; \x20 ; \x20\x20b\x20 ; \x09c ; ${@s} ; \x20\x20${@n} ; \x20${~@s~}\x20 ; \x20$${a}\n ; \x20# a",
}
ANY_KIND = """(@b ? @x : @x) ; @b ? @x : @x ; (@b ? @x : @a) ; try(@x, @x) ; coalesce(@x, @x) ; lookup(@m, @s, @x)
    [@x, @a][@n] ; { a = @x }.a ; "${@x}" ; coalesce(null, @x, @x) ; @z"""
FORMS = {
    "s": r""""a${@a}" ; "${@s} ${~@n~} ${@b}" ; base64encode(@s) ; format("@v", @a) ; format("@v-@v", @s, @n)
        join(@s, @l) ; join("-", @l, @l) ; jsonencode(@a) ; lower(@s) ; upper(@s) ; title(@s) ; md5(@s) ; sha256(@s)
        replace(@s, @s, @s) ; replace(@s, "/@r/", "-") ; replace(@s, "/@r@r/", @s) ; substr(@s, @n, @n) ; tostring(@a)
        trim(@s, @s) ; trimprefix(@s, @s) ; trimsuffix(@s, @s) ; trimspace(@s)
        (<<-END\x0a@w@w\x0a@w\x0a  END\x0a) ; (<<END\x0a@w\x0a@w@w\x0aEND\x0a)""",
    "n": """@n @o @n ; (@n @o @n) ; @n @o @n @o @n ; -@n ; ceil(@n) ; floor(@n) ; index(@l, @a) ; length(@a)
        max(@n, @n) ; min(@l...) ; tonumber(@a)""",
    "b": """(@y == @y) ; @a != @a ; (@l == []) ; (@m == {}) ; @n @c @n ; @b && @b ; @b || @b ; !@b ; can(@a) ; can(@f)
        alltrue([@b, @b]) ; anytrue(@l) ; contains(@l, @a) ; startswith(@s, @s) ; endswith(@s, @s)
        strcontains(@s, @s) ; tobool(@a) ; [for v in [@l] : v == tolist(v)][0] ; [for v in [@m] : v == tomap(v)][0]""",
    "l": """[@a, @a] ; [for v in @l : v] ; [for k, v in @a : [k, v] if @b] ; @a[*] ; @l[*].a ; (@l).*.a ; @l[*].a[0]
        coalescelist(@l, @l) ; compact(@l) ; concat(@l, @l) ; distinct(@l) ; flatten([@l, @a]) ; flatten(@l) ; keys(@m)
        values(@m) ; range(@n) ; range(@n, @n) ; range(@n, @n, @n) ; setintersection(@l, @l) ; setsubtract(@l, @l)
        setunion(@l, @l) ; slice(@l, @n, @n) ; sort(@l) ; split(@s, @s) ; tolist(@l) ; toset(@l) ; toset([@y, @y])""",
    "m": """{ a = @a, (@s) = @a } ; { for k, v in @a : k => v } ; { for k, v in @l : v => k... } ; merge(@m, @m)
        merge(@l...) ; tomap(@m) ; zipmap(@l, @l) ; { null = @a, 1.0 = @a, a-b = 1 }""",
    "z": r"""element(@l, @n) ; one(@l) ; (@l).0 ; (@l).*.a[0] ; (@m)[@s] ; (@a).a ; lookup(@m, "a") ; jsondecode(@s)
        jsondecode(jsonencode(@a)) ; nonsensitive(sensitive(@a)) ; try(@f, @a) ; coalesce(@l...) ; try(@l...)
        jsondecode("{\"a\": 1, \"a\": ${jsonencode(@a)}}") ; (true ? @n : basename("a")) ; (true ? @n : abs(1))""",
    # Unsupported forms, and wrong numbers of arguments.
    "f": """regex("a", @s) ; [regex("a", @s)] ; { a = abs(@a) } ; length([reverse(@a)]) ; "%{if @b}a%{endif}"
        lookup(@m, "a", abs(@a)) ; [for v in @l : abs(v)] ; concat() ; merge() ; join(@s) ; lookup(@m, "a", 1, 2)
        can(1, 2) ; range(1, 2, 3, 4) ; lower(@s, @s)""",
}
KINDS = "snblm"


class Generator:
    def __init__(self, seed: int) -> None:
        self._random = Random(seed)
        # The references that expressions may use, by kind.
        self.references: dict[str, list[str]] = {kind: [] for kind in KINDS}

    def expression(self, depth: int, kind: str = "a") -> str:
        choice, chance = self._random.choice, self._random.random
        if kind == "a" or (kind in KINDS and chance() < 0.06):
            if chance() < 0.08:
                return "null"
            kind = choice(KINDS)
        if kind in LITERALS and (depth <= 0 or kind not in FORMS):
            if self.references.get(kind) and chance() < 0.2:
                return choice(self.references[kind])
            forms = LITERALS[kind]
        else:
            forms = ANY_KIND if kind in KINDS and chance() < 0.3 else FORMS[kind]
        form = re.sub(r"\\x(..)", lambda code: chr(int(code[1], 16)), choice(re.split(r" ; |\n +", forms)))
        form = form.replace("@x", f"@{kind}").replace("@y", f"@{choice(KINDS)}")
        return re.sub(r"@(\w)", lambda hole: self.expression(depth - choice((1, 1, 2)), hole[1]), form)

    def variable(self, depth: int) -> tuple[str, str, list[str]]:
        """Return a kind, a type constraint, and three constants that are likely to fit it."""
        choice = self._random.choice
        if depth == 0:
            kind, constraint, constants = choice(
                [
                    ("s", "string", ['"b"', '"a"', "1.0", "true"]),
                    ("n", "number", ["10", "9", '"02"']),
                    ("b", "bool", ["true", '"false"', '"1"']),
                    ("s", "any", ['"a"', "1", "2", "true", "[1]", "{}"]),
                ]
            )
        else:
            _, inner, (first, second, third) = self.variable(choice(range(depth)))
            lists = ["[]", f"[{first}]", f"[{first}, {second}]", f"[{third}, {second}, {first}]"]
            maps = ["{}", f"{{ a = {first} }}", f"{{ a = {second}, b = {first} }}", f"{{ a = {third}, c = {first} }}"]
            kind, constraint, constants = choice(
                [
                    ("l", f"list({inner})", lists),
                    ("l", f"set({inner})", lists),
                    ("l", f"tuple([{inner}, any])", lists[2:3]),
                    ("m", f"map({inner})", maps),
                    ("m", f"object({{ a = {inner}, b = optional({inner}) }})", maps[1:]),
                    ("m", f"object({{ a = optional({inner}, {third}) }})", maps),
                ]
            )
        return kind, constraint, self._random.choices([*constants, *constants, "null"], k=3)
