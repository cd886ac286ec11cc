// Checks the links of the built site and of all Markdown, and the pages that other files name. It does not use the network.
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import Slugger from "github-slugger";
import MarkdownIt from "markdown-it";
import { base, filesIn, repository, site } from "./paths.ts";

interface Page {
    links: string[];
    anchors: Set<string>;
}

process.chdir(repository);
const markdown = new MarkdownIt({ html: true });
const files: string[] = execFileSync("git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"], { encoding: "utf8" })
    .split("\0")
    .filter((file) => statSync(file, { throwIfNoEntry: false })?.isFile());
const sources = new Map(files.filter((file) => file.endsWith(".md")).map((file) => [file, parseMarkdown(read(file))]));
const built = new Map(filesIn(site, ".html").map((file) => [join(site, file), parseHtml(read(join(site, file)))]));

const faults = new Set([...inMarkdown(), ...inOtherFiles()]);
// A broken link of a source would be reported twice.
for (const fault of faults.size > 0 ? faults : new Set(inSite())) {
    console.error(`FAILED link: ${fault}`);
    process.exitCode = 1;
}
console.log(`checked the links of ${sources.size} Markdown files and ${built.size} pages of the site`);

function* inMarkdown(): Generator<string> {
    for (const [file, page] of sources) {
        for (const link of page.links) {
            const [path, anchor] = split(link);
            const target = path ? join(path.startsWith("/") ? "." : dirname(file), path) : file;
            const fault = file.startsWith("docs/") && !target.startsWith("docs/") ? "leaves the manual" : faultOf(target, anchor);
            if (fault) yield `${file}: ${link} ${fault}`;
        }
    }
}

function* inOtherFiles(): Generator<string> {
    const named = /(?<![\w./-])(?:\.\.?\/)*(?:docs\/[\w/-]+|(?:[\w.-]+\/)+[A-Z]+)\.md(?:#[\w-]+)?/g;
    for (const file of files.filter((name) => !sources.has(name))) {
        for (const [link] of read(file).matchAll(named)) {
            const [path, anchor] = split(link);
            // A comment may shorten the path, as long as its end is right.
            const target =
                [path, join(dirname(file), path)].find((name) => sources.has(name)) ?? files.find((name) => name.endsWith(`/${path}`));
            const fault = faultOf(target ?? path, anchor);
            if (fault) yield `${file}: ${link} ${fault}`;
        }
    }
}

function* inSite(): Generator<string> {
    for (const [file, page] of built) {
        for (const link of page.links) {
            const [path, anchor] = split(link);
            const place = path.startsWith(base) ? join(site, "/", path.slice(base.length)) : join(dirname(file), path);
            const target = path ? place.replace(/\/$/, "/index.html") : file;
            if (!existsSync(target) || (anchor && !built.get(target)?.anchors.has(anchor))) yield `${file}: ${link} is not in the site`;
        }
    }
}

function faultOf(target: string, anchor: string): string | undefined {
    if (target !== "." && !files.some((file) => file === target || file.startsWith(join(target, "/")))) return "does not exist";
    return anchor && sources.get(target)?.anchors.has(anchor) === false ? "names no heading" : undefined;
}

function split(link: string): [path: string, anchor: string] {
    const [path, anchor = ""] = link.split("#");
    return [decodeURIComponent(path.split("?")[0]), decodeURIComponent(anchor)];
}

function read(file: string): string {
    return readFileSync(file, "utf8").replace(/^\uFEFF/, "");
}

function parseMarkdown(text: string): Page {
    const html = markdown.render(text);
    const page = parseHtml(html);
    const slugger = new Slugger();
    for (const [, heading] of html.matchAll(/<h\d>(.*?)<\/h\d>/gs)) {
        page.anchors.add(slugger.slug(markdown.utils.unescapeAll(heading.replace(/<[^>]*>/g, ""))));
    }
    return page;
}

function parseHtml(html: string): Page {
    const values = (attribute: string): string[] =>
        [...html.matchAll(new RegExp(`<\\w[^<>]*?\\s(?:${attribute})="([^"]*)"`, "g"))].map((found) => found[1]);
    return { links: values("href|src").filter((link) => !/^([a-z][\w+.-]*:|\/\/)/i.test(link)), anchors: new Set(values("id|name")) };
}
