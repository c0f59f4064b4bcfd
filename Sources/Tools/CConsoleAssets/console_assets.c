// The files of page/, compiled in. Tests/Process/Console/routes_test.py checks that none is missing.
#include "console_assets.h"

// #embed is C23, which clang also accepts in earlier modes.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char index_html[] = {
#embed "page/index.html"
};
static const unsigned char console_css[] = {
#embed "page/console.css"
};
static const unsigned char icon_svg[] = {
#embed "page/icon.svg"
};
static const unsigned char main_js[] = {
#embed "page/main.js"
};
static const unsigned char api_js[] = {
#embed "page/api.js"
};
static const unsigned char dom_js[] = {
#embed "page/dom.js"
};
static const unsigned char format_js[] = {
#embed "page/format.js"
};
static const unsigned char login_js[] = {
#embed "page/login.js"
};
static const unsigned char monitor_js[] = {
#embed "page/monitor.js"
};
static const unsigned char cluster_js[] = {
#embed "page/cluster.js"
};
static const unsigned char safety_js[] = {
#embed "page/safety.js"
};
static const unsigned char traffic_js[] = {
#embed "page/traffic.js"
};
static const unsigned char plot_js[] = {
#embed "page/plot.js"
};
static const unsigned char backups_js[] = {
#embed "page/backups.js"
};
static const unsigned char members_js[] = {
#embed "page/members.js"
};
static const unsigned char lists_js[] = {
#embed "page/lists.js"
};
static const unsigned char places_js[] = {
#embed "page/places.js"
};
static const unsigned char placement_js[] = {
#embed "page/placement.js"
};
static const unsigned char keyspaces_js[] = {
#embed "page/keyspaces.js"
};
static const unsigned char shards_js[] = {
#embed "page/shards.js"
};
static const unsigned char capacity_js[] = {
#embed "page/capacity.js"
};
static const unsigned char timeline_js[] = {
#embed "page/timeline.js"
};
static const unsigned char explorer_js[] = {
#embed "page/explorer.js"
};
static const unsigned char search_js[] = {
#embed "page/search.js"
};
static const unsigned char resource_js[] = {
#embed "page/resource.js"
};
static const unsigned char summary_js[] = {
#embed "page/summary.js"
};
static const unsigned char json_js[] = {
#embed "page/json.js"
};
static const unsigned char diff_js[] = {
#embed "page/diff.js"
};

#define HTML "text/html; charset=utf-8"
#define CSS "text/css; charset=utf-8"
#define SVG "image/svg+xml"
#define SCRIPT "text/javascript; charset=utf-8"
#define ASSET(name, type, array) {name, type, array, sizeof array}

static const console_asset assets[] = {
    ASSET("index.html", HTML, index_html),
    ASSET("console.css", CSS, console_css),
    ASSET("icon.svg", SVG, icon_svg),
    ASSET("main.js", SCRIPT, main_js),
    ASSET("api.js", SCRIPT, api_js),
    ASSET("dom.js", SCRIPT, dom_js),
    ASSET("format.js", SCRIPT, format_js),
    ASSET("login.js", SCRIPT, login_js),
    ASSET("monitor.js", SCRIPT, monitor_js),
    ASSET("cluster.js", SCRIPT, cluster_js),
    ASSET("safety.js", SCRIPT, safety_js),
    ASSET("traffic.js", SCRIPT, traffic_js),
    ASSET("plot.js", SCRIPT, plot_js),
    ASSET("backups.js", SCRIPT, backups_js),
    ASSET("members.js", SCRIPT, members_js),
    ASSET("lists.js", SCRIPT, lists_js),
    ASSET("places.js", SCRIPT, places_js),
    ASSET("placement.js", SCRIPT, placement_js),
    ASSET("keyspaces.js", SCRIPT, keyspaces_js),
    ASSET("shards.js", SCRIPT, shards_js),
    ASSET("capacity.js", SCRIPT, capacity_js),
    ASSET("timeline.js", SCRIPT, timeline_js),
    ASSET("explorer.js", SCRIPT, explorer_js),
    ASSET("search.js", SCRIPT, search_js),
    ASSET("resource.js", SCRIPT, resource_js),
    ASSET("summary.js", SCRIPT, summary_js),
    ASSET("json.js", SCRIPT, json_js),
    ASSET("diff.js", SCRIPT, diff_js),
};

size_t console_asset_count(void) { return sizeof assets / sizeof assets[0]; }

console_asset console_asset_at(size_t index) { return assets[index]; }
