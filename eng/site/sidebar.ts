import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { DefaultTheme } from "vitepress";
import { filesIn, manual } from "./paths.ts";

/** An entry that ends with a slash stands for the remaining pages of that folder. */
const sections: Record<string, string[]> = {
    "Get started": ["quickstart", "vms/quickstart", "local", "concepts", "guarantees", "failover", "comparison", "tested", "faq"],
    "Plan and install": ["install", "two-servers", "clusters", "sizing", "performance", "security", "quotas", "upgrade"],
    Volumes: ["claims", "snapshots", "backups", "standby", "filling", "nbd", "kubevirt", "replication-network"],
    "Virtual machines": ["vms", "vms/"],
    Tasks: ["tasks/index", "tasks/"],
    "On call": ["ui", "troubleshooting", "doctor", "monitoring"],
    Runbooks: ["runbooks/index", "runbooks/"],
    Reference: [
        "api",
        "api-vm",
        "api-snapshot",
        "api-standby",
        "reference/commands",
        "reference/helm-values",
        "reference/flags",
        "reference/",
    ],
};

export function sidebar(): DefaultTheme.SidebarItem[] {
    const unlisted = new Set(filesIn(manual, ".md").filter((page) => page !== "index.md"));
    const take = (entry: string): string[] => {
        const pages = entry.endsWith("/") ? [...unlisted].filter((page) => page.startsWith(entry)) : [`${entry}.md`];
        return pages.filter((page) => unlisted.delete(page));
    };
    const groups = Object.entries(sections).map(([text, entries], index) => ({
        text,
        collapsed: index > 0,
        items: entries.flatMap(take).map(itemOf),
    }));
    if (unlisted.size > 0) {
        throw new Error(`add these pages to eng/site/sidebar.ts: ${[...unlisted].join(", ")}`);
    }
    return groups;
}

function itemOf(page: string): DefaultTheme.SidebarItem {
    const title = /^\uFEFF?# (.+)/m.exec(readFileSync(join(manual, page), "utf8"));
    if (!title) {
        throw new Error(`docs/${page} has no title`);
    }
    return { text: title[1].replaceAll("`", ""), link: `/${page}` };
}
