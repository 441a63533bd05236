// Build the page into ../static. With --check, fail if the files there are out of date.

import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { build } from "esbuild";

const STATIC = "../static";
const ASSETS_URL = "/dashboard/assets";

// xterm.js writes inline styles, which the content security policy forbids. These edits make it
// use the CSS object model instead: see src/pages/tasks/adopted-style.ts.
const XTERM_EDITS = [
  [/createElement\("style"\)/g, 'createElement("adopted-style")'],
  [/\.setAttribute\("style",/g, ".style.cssText=("],
];

const readText = (path) => readFileSync(path, "utf8");

function editXterm({ path }) {
  let contents = readText(path);
  for (const [pattern, replacement] of XTERM_EDITS) {
    if (!contents.match(pattern)) throw new Error(`xterm.js no longer contains ${pattern}`);
    contents = contents.replace(pattern, replacement);
  }
  return { contents };
}

function collectLicenses() {
  return Object.entries(JSON.parse(readText("package.json")).dependencies)
    .map(([name, version]) => `${name} ${version}\n\n${readText(`node_modules/${name}/LICENSE`)}`)
    .join("\n\n");
}

async function buildFiles() {
  const { outputFiles } = await build({
    entryPoints: ["src/main.tsx", "src/icon.svg"],
    entryNames: "[name]-[hash]",
    outdir: "assets",
    loader: { ".svg": "copy" },
    format: "esm",
    target: ["chrome123", "firefox128", "safari17.5"],
    bundle: true,
    splitting: true,
    minify: true,
    write: false,
    plugins: [{ name: "xterm", setup: (b) => b.onLoad({ filter: /xterm\.mjs$/ }, editXterm) }],
  });
  const files = { "LICENSES.txt": collectLicenses(), "index.html": readText("src/index.html") };
  for (const { path, text } of outputFiles) {
    const name = basename(path);
    const placeholder = `{${name.replace(/-\w+\./, ".")}}`;
    files[`assets/${name}`] = text;
    files["index.html"] = files["index.html"].replace(placeholder, `${ASSETS_URL}/${name}`);
  }
  return files;
}

function readBuiltFiles() {
  const assets = readdirSync(`${STATIC}/assets`).map((name) => `assets/${name}`);
  const names = ["LICENSES.txt", "index.html", ...assets];
  return Object.fromEntries(names.map((name) => [name, readText(`${STATIC}/${name}`)]));
}

const files = await buildFiles();
if (!process.argv.includes("--check")) {
  rmSync(STATIC, { recursive: true, force: true });
  mkdirSync(`${STATIC}/assets`, { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(`${STATIC}/${name}`, text);
} else if (!isDeepStrictEqual(files, readBuiltFiles())) {
  console.error("skep/dashboard/static is out of date: run make dashboard");
  process.exitCode = 1;
}
