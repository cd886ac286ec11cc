import { join } from "node:path";
import { slug } from "github-slugger";
import { defineConfig, type MarkdownRenderer } from "vitepress";
import { base, manual, repository, site } from "../paths.ts";
import { sidebar } from "../sidebar.ts";

/** Keeps Vue from evaluating double braces, and lets a long name wrap after a separator. */
function renderInlineCode(markdown: MarkdownRenderer): void {
    markdown.renderer.rules.code_inline = (tokens, index): string => {
        const text = tokens[index].content;
        const parts = text.length > 24 ? text.split(/(?<=[._/|,])/) : [text];
        const isShortWord = text.length <= 24 && !text.includes(" ");
        return `<code v-pre${isShortWord ? ' class="word"' : ""}>${parts.map(markdown.utils.escapeHtml).join("<wbr>")}</code>`;
    };
}

export default defineConfig({
    title: "ColoOperator",
    description: "Replicated volumes and protected virtual machines for Kubernetes",
    base,
    srcDir: manual,
    outDir: site,
    // check-links.ts reports them, and checks anchors too.
    ignoreDeadLinks: true,
    // As on GitHub: the same anchors, and braces are plain text.
    markdown: { anchor: { slugify: (heading) => slug(heading) }, attrs: { disable: true }, config: renderInlineCode },
    transformPageData(page): void {
        // Their tables need the room of the outline.
        if (/^(api|reference\/(flags|helm-values|metrics|annotations))/.test(page.relativePath)) {
            page.frontmatter.aside = false;
        }
    },
    themeConfig: {
        nav: [
            { text: "Quickstart", link: "/quickstart" },
            { text: "Troubleshooting", link: "/troubleshooting" },
            { text: "Reference", link: "/reference/commands" },
        ],
        sidebar: sidebar(),
        outline: [2, 3],
        search: { provider: "local", options: { detailedView: true } },
    },
    // The pages import Vue, but lie outside this package.
    vite: { resolve: { alias: { vue: join(repository, "eng/site/node_modules/vue") } } },
});
