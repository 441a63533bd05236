"""Templates with their data and expected output."""

from __future__ import annotations

from skep.api.templates.values import Record

DATA = Record(
    "main.D",
    {
        b"Name": b"web",
        b"Empty": b"",
        b"Labels": {b"tier": b"front", b"a.b/c": b"odd"},
        b"List": [b"x", b"y z", b""],
        b"P": Record("main.P", {b"Architecture": b"arm", b"OS": b"linux"}),
    },
)
OUTPUTS = [
    ("plain }} {", "plain }} {"),
    ("{{.Name}}-{{ .P.OS }}", "web-linux"),
    ("a \n{{- .Name -}}\t b", "awebb"),
    ("a {{-3}} {{- 3}} b", "a -33 b"),
    ('{{"{{.Name}}"}} {{`}}`}}', "{{.Name}} }}"),
    ("a {{- /* }} */ -}} b", "ab"),
    (r'{{"\"\t\x41\101\u00e9"}}', '"\tAAé'),
    ("{{0x1F}} {{017}} {{0b11}} {{1_000}} {{'a'}}", "31 15 3 1000 97"),
    ("{{1.5}} {{1e3}} {{1e21}} {{0.00001}} {{1+2i}}", "1.5 1000 1e+21 1e-05 (1+2i)"),
    ("{{.Labels}} {{.List}} {{.P}}", "map[a.b/c:odd tier:front] [x y z ] {arm linux}"),
    ("{{.Labels.tier}} {{.Labels.none}} {{(.P).OS}}", "front <no value> linux"),
    ('{{index .Labels "a.b/c"}}|{{index .Labels "none"}}|{{index .List 1 0}}', "odd||121"),
    ('{{if eq .Name "db" "web"}}a{{else}}b{{end}}', "a"),
    ("{{if .Empty}}a{{else if 0}}b{{else if .P}}c{{else}}d{{end}}", "c"),
    ("{{with .Empty}}a{{else with .P}}{{.OS}} {{$.Name}}{{end}}", "linux web"),
    ('{{or .Empty .Labels.none "default"}} {{and 1 0 (len 1)}} {{not .Empty}}', "default 0 true"),
    ('{{lt 1 2}} {{le 2 2}} {{gt "a" "b"}} {{ge 1.5 1.0}}', "true true false true"),
    ('{{eq .Labels.none "a"}}', "false"),
    ("{{range $k, $v := .Labels}}{{$k}}={{$v}};{{end}}", "a.b/c=odd;tier=front;"),
    ("{{range $i, $_ := .List}}{{$i}}{{.}}{{end}}", "0x1y z2"),
    ("{{range 9}}{{if eq . 1}}{{continue}}{{end}}{{if eq . 3}}{{break}}{{end}}{{.}}{{end}}", "02"),
    ("{{range 0}}a{{else}}none{{end}}", "none"),
    ("{{$x := 1}}{{if 1}}{{$x := 2}}{{$x}}{{end}}{{$x}}{{if 1}}{{$x = 3}}{{end}}{{$x}}", "213"),
    ('{{template "a" .P}}{{define "a"}}{{$.OS}}{{end}}{{block "b" 1}}-{{.}}{{end}}', "linux-1"),
    ('{{len "é"}} {{slice .Name 1}} {{slice .Name 0 2}} {{slice .List 1 2}}', "2 eb we [y z]"),
    ('{{print 1 2 "a" 3}} {{println "a" 1}}', "1 2a3 a 1\n"),
    ('{{.Name | printf "%s-%s" "a" | len}}', "5"),
    ('{{printf "%5s|%-5s|%03s|%.2s|%q|100%%" "a" "b" "7" .Name "é\\n"}}',
     '    a|b    |007|we|"é\\n"|100%'),
    ('{{printf "%03d %+d %#x %o %b %c %U" 7 7 255 8 5 65 65}}', "007 +7 0xff 10 101 A U+0041"),
    ('{{printf "%6.2f %e %g %x %t %T" 1.5 1.5 1.5 "ab" true .List}}',
     "  1.50 1.500000e+00 1.5 6162 true []string"),
    ('{{printf "%[2]s %[1]s %*d" "a" "b"}}', "b a %!(BADWIDTH)%!d(MISSING)"),
    ('{{printf "%d" .Name 1}} {{printf "%"}}', "%!d(string=web)%!(EXTRA int=1) %!(NOVERB)"),
    ('{{printf "%+v %#v" .P .List}}', '{Architecture:arm OS:linux} []string{"x", "y z", ""}'),
    ('{{urlquery "a b/é"}} {{html "<a&>"}} {{js "\'<"}}', "a+b%2F%C3%A9 &lt;a&amp;&gt; \\'\\u003C"),
    ('{{json .Labels}} {{json "<\\n"}}', '{"a.b/c":"odd","tier":"front"} "<\\n"'),
    ('{{join (split "a.b" ".") "/"}} {{title "a b-c_d"}}', "a/b A B-C_d"),
    ('{{upper "aéß"}} {{lower "AÉ"}} {{pad .Name 1 2}}|{{truncate .Name 2}}', "AÉß aé  web  |we"),
]  # fmt: skip
