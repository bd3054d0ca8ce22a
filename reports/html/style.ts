/** Colours by role. Text reaches a contrast of 4.5 : 1 on its ground; series and faults differ by pattern as well. */
const light: Record<string, string> = {
  bg: "#fafaf8",
  surface: "#ffffff",
  sunken: "#f1f2ef",
  ink: "#191d21",
  "ink-2": "#474f57",
  "ink-3": "#626b74",
  rule: "#dcdfdb",
  "rule-2": "#eceeea",
  accent: "#0a57a4",
  passed: "#08664d",
  "passed-bg": "#e4f3ed",
  failed: "#ab2808",
  "failed-bg": "#fdebe5",
  unknown: "#775300",
  "unknown-bg": "#fbf2d9",
  interrupted: "#57468a",
  "interrupted-bg": "#eeebf8",
  "s-control": "#bd4a05",
  "s-literal": "#6b7178",
  s1: "#0b62b8",
  s2: "#00795c",
  s3: "#a3307a",
  s4: "#6d4fc4",
  s5: "#7a6a00",
  s6: "#1f7f93",
  "f-network": "#5c7086",
  "f-redis": "#b23a60",
  "f-worker": "#6a51a3",
  "f-clock": "#8f6c00",
};

const dark: Record<string, string> = {
  bg: "#0e1317",
  surface: "#151b21",
  sunken: "#0a0e12",
  ink: "#e9edf0",
  "ink-2": "#b4bdc6",
  "ink-3": "#929da8",
  rule: "#2b343d",
  "rule-2": "#202830",
  accent: "#73b7ff",
  passed: "#53cda5",
  "passed-bg": "#0f2a21",
  failed: "#ff9277",
  "failed-bg": "#36180f",
  unknown: "#e8bd58",
  "unknown-bg": "#2d240e",
  interrupted: "#b9a8f2",
  "interrupted-bg": "#211c36",
  "s-control": "#ff9a5c",
  "s-literal": "#a0a9b2",
  s1: "#6ab2ff",
  s2: "#45d3a5",
  s3: "#f393cb",
  s4: "#bda4f7",
  s5: "#d9c65a",
  s6: "#69c9dd",
  "f-network": "#8fa3b8",
  "f-redis": "#ee87a6",
  "f-worker": "#b7a0ec",
  "f-clock": "#dcb857",
};

const seriesNames = ["s-control", "s-literal", "s1", "s2", "s3", "s4", "s5", "s6"] as const;
export type SeriesName = (typeof seriesNames)[number];

const declare = (tokens: Record<string, string>) =>
  Object.entries(tokens)
    .map(([token, value]) => `--${token}:${value}`)
    .join(";");

export const themeVariablesCss = `
:root{color-scheme:light dark;${declare(light)}}
@media (prefers-color-scheme:dark){:root:not([data-theme=light]){${declare(dark)}}}
:root[data-theme=dark]{color-scheme:dark;${declare(dark)}}
:root[data-theme=light]{color-scheme:light}
@media print{:root,:root[data-theme=dark],:root:not([data-theme=light]){color-scheme:light;${declare({ ...light, bg: "#ffffff" })}}}
`;

export const baseCss = `
*,*::before,*::after{box-sizing:border-box}
html{-webkit-text-size-adjust:100%;scroll-padding-top:3.5rem}
body{margin:0;background:var(--bg);color:var(--ink);font:400 1rem/1.55 ui-sans-serif,system-ui,-apple-system,"Segoe UI",Roboto,"Helvetica Neue","Noto Sans",Arial,sans-serif;font-variant-numeric:tabular-nums;overflow-wrap:anywhere}
code,pre,.mono{font-family:ui-monospace,"SF Mono","Cascadia Mono","JetBrains Mono",Menlo,Consolas,"DejaVu Sans Mono",monospace;font-size:.875em}
a{color:var(--accent);text-underline-offset:.15em}
:focus-visible{outline:2px solid var(--accent);outline-offset:2px;border-radius:3px}
.wrap{max-width:70rem;margin:0 auto;padding:0 1.5rem}
.skip{position:absolute;left:-100rem}
.sr{position:absolute;width:1px;height:1px;overflow:hidden;clip-path:inset(50%);white-space:nowrap}
.skip:focus{left:1rem;top:.5rem;background:var(--surface);padding:.5rem .75rem;z-index:3}
.top{background:var(--bg);border-bottom:1px solid var(--rule);position:sticky;top:0;z-index:2}
.top .wrap{display:flex;align-items:center;gap:1rem;min-height:2.75rem}
.mark{display:flex;align-items:center;gap:.5rem;font-weight:650;letter-spacing:-.01em;white-space:nowrap}
.mark svg{width:1.1rem;height:1.1rem;color:var(--accent)}
.mark span{color:var(--ink-3);font-weight:450}
.top nav{display:flex;gap:.25rem 1rem;margin-left:auto;overflow-x:auto;white-space:nowrap;font-size:.875rem;scrollbar-width:none;padding-right:1.25rem;mask-image:linear-gradient(to right,#000 calc(100% - 1.5rem),transparent)}
.top nav a{color:var(--ink-2);text-decoration:none;padding:.65rem 0}
.top nav a:hover{color:var(--accent);text-decoration:underline}
button{font:inherit;color:var(--ink-2);background:var(--surface);border:1px solid var(--rule);border-radius:6px;padding:.2rem .6rem;font-size:.8125rem;cursor:pointer}
button:hover{border-color:var(--ink-3);color:var(--ink)}
.js-only{display:none}
.js .js-only{display:inline-block}
main{padding-bottom:4rem}
section{margin-top:3rem}
h1,h2,h3,h4{line-height:1.25;letter-spacing:-.012em;margin:0;font-weight:650;text-wrap:balance}
h2{font-size:1.3rem;margin-bottom:.35rem}
h3{font-size:1.02rem;margin:1.75rem 0 .35rem}
h4{font-size:.875rem;margin:1rem 0 .25rem;color:var(--ink-2)}
p{margin:.35rem 0;max-width:48rem;text-wrap:pretty}
.lead{color:var(--ink-2)}
.quiet{color:var(--ink-3)}
.small{font-size:.875rem}
.strong{font-weight:650}
.num{text-align:right;white-space:nowrap}
.good{color:var(--passed)}
.bad{color:var(--failed);font-weight:650}
.plainlist{list-style:none;margin:.5rem 0;padding:0;display:grid;gap:.4rem;max-width:52rem}
.plainlist li{padding-left:.9rem;border-left:2px solid var(--rule)}
footer{border-top:1px solid var(--rule);color:var(--ink-3);font-size:.8125rem;padding:1rem 0 2rem}
@media (max-width:40rem){
.wrap{padding:0 1rem}
section{margin-top:2.25rem}
.top .wrap{gap:.6rem}
.mark span{display:none}
}
@media print{
@page{margin:12mm}
body{font-size:9.5pt}
.top{position:static}
.top nav,.js .js-only,a.skip,.timeline .zoom,.timeline .event-note,.choice .options,.grid .only{display:none}
.wrap{max-width:none;padding:0}
section{margin-top:1.4rem}
figure,.events li,tr,.verdict,.command{break-inside:avoid}
.finding>h3,.finding>.who,.finding>p{break-after:avoid}
h2,h3{break-after:avoid}
a{color:inherit}
details:not([open])>*:not(summary){display:block}
details::details-content{content-visibility:visible;block-size:auto;opacity:1}
}
`;

/** The tab positions that get a CSS rule, which limits a tab group to twelve tabs. */
const choicePlaces = Array.from({ length: 12 }, (_, index) => index + 1);

const statuses = ["passed", "failed", "unknown", "interrupted"];

export const componentsCss = `
.verdict{margin-top:1.75rem;border:1px solid var(--rule);border-radius:12px;background:var(--surface);overflow:hidden}
.verdict-say{padding:1.35rem 1.5rem 1.25rem;background:var(--tint);border-left:6px solid var(--tone)}
.badge{display:inline-flex;align-items:center;gap:.45rem;color:var(--tone);font-weight:750;font-size:.875rem;letter-spacing:.06em;text-transform:uppercase}
.badge svg{width:1.15rem;height:1.15rem}
.about{float:right;font-size:.9375rem;color:var(--ink-2)}
.verdict h1,.verdict .headline{font-size:clamp(1.35rem,1rem + 1.5vw,1.95rem);margin:.35rem 0 .3rem;max-width:52rem}
.bundled{border:1px solid var(--rule);border-radius:10px;background:var(--surface);padding:.35rem 1rem;margin:.75rem 0}
.bundled>details>summary{font-size:.95rem;color:var(--ink);width:auto;padding:.35rem 0}
.bundled .wrap{padding:0}
.verdict p{color:var(--ink-2)}
.verdict .why{color:var(--ink);max-width:52rem}
.picture{padding:.9rem 1.5rem .5rem;border-top:1px solid var(--rule)}
.verdict-do{padding:1rem 1.5rem;border-top:1px solid var(--rule)}
.first-tables{display:flex;flex-wrap:wrap;gap:.5rem 2.5rem;align-items:flex-start}
td.conditions{white-space:normal}
.verdict .takeaway{color:var(--ink);max-width:none;margin:0 0 1rem}
.handlers table{margin-top:.5rem;border-collapse:separate;border-spacing:3px}
.handlers table :is(th,td){border:0;background:none;padding:.4rem .3rem;text-align:center;vertical-align:middle}
.handlers table tbody th{text-align:left;padding-left:0;font-weight:600}
.handlers table tbody small{display:block;font-size:.78rem;font-weight:400;color:var(--ink-2)}
.handlers table tbody td{background:var(--sunken);border-radius:6px;font-size:1.5rem;font-weight:650;line-height:1.2;width:30%;white-space:nowrap}
.handlers table td.good{background:var(--passed-bg)}
.handlers table td.bad{background:var(--failed-bg)}
.handlers .scroll{width:auto;border:0;margin:0}
.duplicate{margin:.5rem 0 1rem}
.duplicate figcaption small{max-width:none}
.duplicate .halo{stroke:var(--surface)}
.checks .properties>ul{display:grid;grid-template-columns:repeat(auto-fill,minmax(min(14rem,100%),1fr));gap:0 2rem}
.checks .properties>ul>li:has(>[open]){grid-column:1/-1}
.figures{flex:0 1 36rem;min-width:0}
.figures:has(thead th:nth-child(5)){flex-basis:100%}
.figures>.scroll{margin:0 0 .5rem}
.figures>p{margin:.25rem 0}
.properties{flex:1 1 16rem;min-width:0}
.properties:has([open] pre){flex-basis:100%}
.properties>ul{list-style:none;margin:0;padding:0}
.properties>ul>li{border-bottom:1px solid var(--rule-2)}
.properties>ul>li>details{margin:0}
.properties>ul>li>details>summary{width:auto;padding:.3rem 0;font-size:.9375rem;color:var(--ink)}
.state{float:right;font-size:.8125rem}
.verdict .limit{margin-top:.75rem;max-width:none;color:var(--ink)}
.fix strong{display:block;font-size:.8125rem;color:var(--passed)}
.again{margin-bottom:0;font-size:.8125rem}
.tags{display:flex;flex-wrap:wrap;gap:.3rem;list-style:none;margin:.6rem 0 0;padding:0;font-size:.75rem}
.tags li:has([open]){flex-basis:100%}
.tags details,.tags summary,.tags p{margin:0;padding:0;font-size:inherit}
.tags li{border:1px solid var(--rule);border-radius:5px;padding:.05rem .45rem;color:var(--ink-2);background:var(--sunken)}
${statuses.map((status) => `.is-${status}{--tone:var(--${status});--tint:var(--${status}-bg)}`).join("\n")}
.is-neutral{--tone:var(--accent);--tint:var(--sunken)}
.scroll{width:fit-content;max-width:100%;overflow-x:auto;border:1px solid var(--rule);border-radius:10px;background:var(--surface);margin:.75rem 0}
.scroll.is-cut{box-shadow:inset -1rem 0 .75rem -.75rem var(--ink-3)}
table{border-collapse:collapse;width:100%;font-size:.9rem;overflow-wrap:break-word}
td>code{display:inline-block;min-width:11rem;overflow-wrap:anywhere}
.word{white-space:nowrap}
.whole{display:inline-block}
.text{min-width:9rem;max-width:26rem;overflow-wrap:anywhere}
th,td{padding:.42rem .9rem;text-align:left;vertical-align:top;border-bottom:1px solid var(--rule-2)}
tbody tr:last-child>*{border-bottom:0}
thead th{font-weight:600;color:var(--ink);vertical-align:bottom;background:var(--sunken);border-bottom:1px solid var(--rule)}
thead th small{display:block;font-weight:450;color:var(--ink-3);font-size:.78rem}
tbody th{font-weight:450}
tbody th small{display:block;color:var(--ink-3);font-size:.78rem;line-height:1.35}
table.dense{font-size:.8125rem}
table.dense th,table.dense td{padding:.25rem .7rem}
table.dense .small{font-size:.75rem}
.sticky th:first-child{position:sticky;left:0;background:var(--surface);z-index:1}
.sticky thead th:first-child{background:var(--sunken)}
details{margin:.5rem 0}
summary{cursor:pointer;color:var(--ink-2);font-size:.875rem;width:fit-content;padding:.15rem 0}
summary:hover{color:var(--accent)}
.command{display:flex;gap:.75rem;align-items:flex-start;background:var(--sunken);border:1px solid var(--rule);border-radius:8px;padding:.6rem .8rem;margin:.5rem 0}
.command code{flex:1;white-space:pre-wrap}
.facts{display:grid;grid-template-columns:repeat(auto-fill,minmax(17rem,1fr));gap:.6rem 2rem;margin:.75rem 0}
.facts dt{font-size:.8125rem;color:var(--ink-3)}
.facts dd{margin:0}
.finding{border:1px solid var(--rule);border-left:4px solid var(--failed);border-radius:10px;background:var(--surface);padding:1rem 1.25rem;margin:1rem 0}
.finding.inherent{border-left-color:var(--rule)}
.finding h3{margin:0;font-size:1.05rem}
.finding .who{color:var(--ink-3);font-size:.875rem;margin:0}
.sequence{table-layout:fixed;margin:1rem 0;font-size:.84rem}
.sequence :is(th,td){border:0;padding:.15rem .3rem;background:none}
.sequence thead td{width:4.6rem}
.sequence thead th{text-align:center;border-bottom:2px solid var(--rule)}
.sequence tbody th{color:var(--ink-3);text-align:right;white-space:nowrap;padding-top:.4rem}
.sequence tbody td:not([colspan]){background:linear-gradient(var(--rule),var(--rule)) center/2px 100% no-repeat}
.sequence div{width:fit-content;margin:auto;padding:.2rem .6rem;border:1px solid var(--rule);border-radius:6px;background:var(--sunken);overflow-wrap:anywhere}
.sequence .is-fault{border-color:var(--failed);background:var(--failed-bg)}
.sequence b{display:none}
.sequence small{color:var(--ink-2)}
.sequence em{display:block;font-style:normal;font-weight:650}
.events{list-style:none;margin:.6rem 0 0;padding:0;font-size:.875rem}
.events li{display:grid;grid-template-columns:1.9rem 6.5rem 6rem 1fr;gap:0 .75rem;padding:.22rem 0;border-top:1px solid var(--rule-2)}
.events .n{color:var(--ink-3);text-align:right}
.events .t{text-align:right;white-space:nowrap;color:var(--ink-2)}
.events .a{font-weight:600}
.events .fact{color:var(--ink-3)}
.events .note{display:block;color:var(--ink-2)}
.events .note::first-letter{color:var(--failed);font-weight:700}
.inherent .events .note::first-letter{color:inherit}
.warning{border-left:4px solid var(--unknown);background:var(--unknown-bg);padding:.5rem .9rem;border-radius:6px;margin:.75rem 0 0;max-width:none}
figure{margin:1.25rem 0 .5rem}
figcaption{font-weight:600;font-size:.95rem}
figcaption small{display:block;font-weight:400;color:var(--ink-3);font-size:.8125rem;max-width:48rem}
.wide>svg,.narrow>svg{display:block;width:100%;height:auto;margin-top:.5rem}
.bars>svg{display:block;width:100%;overflow:visible}
.interval-line{stroke:var(--ink);stroke-width:2}
.options{display:flex;flex-wrap:wrap;gap:.4rem;margin:.75rem 0}
.options span{display:block;border:1px solid var(--rule);border-radius:6px;padding:.2rem .7rem;font-size:.8125rem;cursor:pointer;background:var(--surface)}
.options input{position:absolute;opacity:0}
.options input:checked+span{border-color:var(--accent);color:var(--accent);font-weight:650}
.options input:focus-visible+span{outline:2px solid var(--accent);outline-offset:2px}
@media screen{@supports selector(:has(a)){.chosen{display:none}${choicePlaces.map((place) => `.choice:has(label:nth-child(${place}) input:checked)>.chosen:nth-child(${place + 1})`).join(",")}{display:block}}}
.timeline{position:relative;margin:.75rem 0 .25rem}
.timeline>svg{display:block;width:100%;overflow:hidden;touch-action:pan-y}
.zoom{position:absolute;right:0;top:100%;z-index:1;margin:0;display:flex;gap:.25rem}
.zoom button{min-width:1.9rem;padding:.1rem .45rem}
.is-magnified .line,.is-magnified .hold-past{stroke-dasharray:none!important}
.timeline .event-note{position:absolute;top:calc(100% + 2rem);scroll-margin:.5rem;width:max-content;max-width:min(26rem,100%);margin:0;padding:.3rem .6rem;background:var(--ink);color:var(--bg);border-radius:6px;font-size:.8125rem;pointer-events:none;z-index:2}
.timeline .event-note[hidden]{display:none}
.lit{filter:drop-shadow(0 0 2px var(--accent)) drop-shadow(0 0 3px var(--accent))}
li.lit{filter:none;background:var(--sunken);box-shadow:-3px 0 0 var(--accent)}
.pair .facts{grid-template-columns:repeat(auto-fill,minmax(12rem,1fr));gap:.6rem 1.25rem}
.pair{display:grid;grid-template-columns:1fr 1fr;gap:0 2.5rem}
.pair figure{min-width:0}
.wide{display:block}
.narrow,caption{display:none}
@media (max-width:64rem){.picture th,.picture td{padding:.42rem .45rem}}
@media (max-width:40rem){
.wide{display:none}
.narrow{display:block}
.verdict-say{padding:1.1rem 1.1rem}
.verdict-do{padding:1rem .9rem}
.figures .num{white-space:normal;padding-inline:.2rem}
.grid-table tbody th{white-space:normal}
.picture thead,.stacked thead{display:none}
.picture .scroll,.stacked{width:auto}
.picture td[data-head]:not(:empty)::before,.stacked td[data-head]:not(:empty)::before{content:attr(data-head) ": ";color:var(--ink-3)}
.picture tbody th,.stacked tbody th{font-weight:650;flex-basis:100%}
.picture .num,.stacked .num{white-space:normal}
.picture caption,.stacked caption{display:table-caption;padding:.5rem .7rem 0;text-align:left;color:var(--ink-3)}
.about{float:none;display:block}
.picture tr,.stacked tr{display:flex;flex-wrap:wrap;gap:0 1rem;padding:.5rem .7rem;border-bottom:1px solid var(--rule-2)}
.picture tbody tr>*,.stacked tbody tr>*{display:block;min-width:0;border:0;padding:0;text-align:left}
.picture td:empty,.stacked td:empty{display:none}
.pair{grid-template-columns:minmax(0,1fr)}
.finding{padding:.9rem .9rem}
.sequence :is(thead,td:empty){display:none}
.sequence tr{display:grid;grid-template-columns:3.8rem minmax(0,1fr)}
.sequence div{width:auto}
.sequence b{display:inline}
.events li{grid-template-columns:1.5rem 1fr auto;gap:0 .5rem;padding:.4rem 0}
.events .t{grid-column:3;grid-row:1}
.events .a{grid-column:2;grid-row:1}
.events .w{grid-column:2/4}
table{font-size:.82rem}
th,td{padding:.38rem .5rem}
tbody th small{display:none}
table.dense tbody th{min-width:7rem}
}
@media print{.wide{display:block}.narrow{display:none}.pair{grid-template-columns:minmax(0,1fr) minmax(0,1fr)}.scroll{overflow:visible}
.scroll table{font-size:7.5pt;overflow-wrap:anywhere}.scroll th,.scroll td{padding:.2rem .4rem}
.num,.grid-table tbody th,.scroll .word{white-space:normal}.text,td>code{min-width:0}
.events li{grid-template-columns:1.5rem 5.5rem 5rem 1fr}}
.legend{display:flex;flex-wrap:wrap;gap:.15rem 1.1rem;list-style:none;padding:0;margin:.4rem 0 0;font-size:.8125rem;color:var(--ink-2)}
.legend svg{display:inline-block;width:1.6rem;height:.8rem;margin:0 .4rem 0 0;vertical-align:-.05rem}
.legend li{display:flex;align-items:center}
.readout{display:none;min-height:1.3em;line-height:1.3;font-size:.8125rem;color:var(--ink-2);margin:0}
.js .readout{display:block}
figure details{margin:.1rem 0}
${seriesNames.map((series) => `.${series}{--c:var(--${series})}`).join("\n")}
.line{fill:none;stroke:var(--c);stroke-width:2;stroke-linejoin:round;stroke-linecap:round}
.line.s-control{stroke-dasharray:7 4}
.line.s-literal{stroke-dasharray:2 4}
.line.s2{stroke-dasharray:12 4}
.line.s3{stroke-dasharray:12 4 2 4}
.line.s4{stroke-dasharray:6 3 2 3}
.line.s5{stroke-dasharray:3 3}
.line.s6{stroke-dasharray:16 3 3 3}
.dot{fill:var(--c)}
.ring{fill:var(--surface);stroke:var(--c);stroke-width:1.75}
.bar{fill:var(--c)}
.offered{fill:var(--ink-3);opacity:.22}
.limit{stroke:var(--ink-2);stroke-width:1.25;stroke-dasharray:5 3}
.axis{stroke:var(--ink-3);stroke-width:1}
.grid{stroke:var(--rule);stroke-width:1}
.tick,.label{fill:var(--ink-3);font-size:12px}
.label.strong{fill:var(--ink);font-weight:600}
.label.on{fill:var(--c)}
.halo{paint-order:stroke;stroke:var(--bg);stroke-width:4px;stroke-linejoin:round}
.finding .halo,.picture .halo,.cards .halo{stroke:var(--surface)}
.threshold{fill:var(--ink-3);opacity:.14}
.interval{fill:none;stroke:var(--m);stroke-width:2}
.effect-dot{fill:var(--m);stroke:var(--surface);stroke-width:1.5}
.m-worse{--m:var(--failed)}
.m-better{--m:var(--passed)}
.m-same{--m:var(--s1)}
.m-unclear{--m:var(--unknown)}
.step-mark{stroke:var(--failed);stroke-width:1.5;stroke-dasharray:4 3}
.pair-link{stroke:var(--ink-3);stroke-width:1;opacity:.6}
.triple{display:grid;grid-template-columns:repeat(auto-fill,minmax(18rem,1fr));gap:0 2rem}
.cards{display:grid;grid-template-columns:repeat(auto-fit,minmax(min(17rem,100%),1fr));gap:.75rem 2.25rem;margin-bottom:.25rem}
.cards figure{min-width:0;max-width:28rem;margin:0}
.cards .bars>svg{margin-top:.4rem}
.card-title{font-size:1.02rem;margin:.5rem 0}
.histogram{fill:var(--c);fill-opacity:.35;stroke:var(--c);stroke-width:1.5;stroke-linejoin:round}
.bar.faint{opacity:.35}
.triple figure{min-width:0}
pre{white-space:pre-wrap;overflow-wrap:anywhere;margin:.5rem 0}
.source{margin:1rem 0 0}.source figcaption{overflow-wrap:anywhere;font-weight:400}.source figcaption code{font-weight:650}
.source pre{display:grid;width:100%;padding:.4rem 0}.source pre>*{padding:0 .75rem 0 calc(.75rem + 8ch);text-indent:-8ch}
.source mark{color:inherit;background:var(--failed-bg);box-shadow:inset 3px 0 var(--failed);font-weight:650}
.cursor{stroke:var(--ink-2);stroke-width:1;visibility:hidden}
.f-network{--f:var(--f-network)}
.f-redis{--f:var(--f-redis)}
.f-worker{--f:var(--f-worker)}
.f-clock{--f:var(--f-clock)}
.window{opacity:.34;stroke:var(--f)}
.band{stroke:var(--f);stroke-width:1}
.window-label{fill:var(--f);font-size:11px;font-weight:600}
.pattern-ground{fill:var(--f);opacity:.22}
.pattern-ink{stroke:var(--f);stroke-width:1.4;fill:none}
.pattern-dot{fill:var(--f)}
.hold{fill:var(--c);stroke:var(--c);opacity:.85}
.hold.open{opacity:.4}
.on-hold,.on-past{font-size:11px;font-weight:600;fill:var(--surface)}
.on-past{fill:var(--ink-2)}
.stretched{overflow:hidden}
.stretched *,.call{vector-effect:non-scaling-stroke}
.call{fill:none;stroke:var(--c);stroke-width:4;stroke-linecap:round;opacity:.75}
.call.refused{stroke:var(--ink-3);stroke-width:2;stroke-linecap:butt}
.call.failed{stroke:var(--unknown);stroke-width:2.5;stroke-linecap:butt}
.call.again{stroke:var(--failed);stroke-width:2.5;stroke-linecap:butt;opacity:1}
.hold-past{fill:none;stroke:var(--c);stroke-width:1.5;stroke-dasharray:4 3}
.lane{stroke:var(--rule);stroke-width:1}
.overlap{fill:var(--failed);fill-opacity:.13;stroke:var(--failed);stroke-opacity:.4}
.overlap-label{fill:var(--failed);font-size:12px;font-weight:700}
.effect{fill:var(--ink);stroke:var(--surface);stroke-width:1.5}
.event{stroke:var(--ink);stroke-width:1.5;fill:var(--surface)}
.chip{position:relative;display:inline-block;border-radius:5px;padding:.05rem .45rem;font-size:.8125rem;font-weight:600;white-space:nowrap;text-decoration:none}
.v-held{color:var(--passed);background:var(--passed-bg)}
.v-broke{color:var(--failed);background:var(--failed-bg);box-shadow:inset 0 0 0 1px var(--failed)}
.v-hung{color:var(--failed);background:repeating-linear-gradient(45deg,var(--failed-bg) 0 5px,var(--surface) 5px 9px);box-shadow:inset 0 0 0 1px var(--failed)}
.v-unknown{color:var(--unknown);background:var(--unknown-bg);box-shadow:inset 0 0 0 1px var(--unknown)}
.v-not-applicable{color:var(--ink-3)}
a.chip:hover{text-decoration:underline}
.grid-table{width:auto}
.grid-table td,.grid-table thead th:not(:first-child){text-align:center;padding:.25rem .4rem}
.grid-table .chip,.cells .chip{width:2.1rem;text-align:center;padding:.15rem 0}
.grid-table tbody th{white-space:nowrap}
.grid-table thead th{vertical-align:bottom;max-width:7.5rem;overflow-wrap:anywhere}
.grid-table .cause th{font-size:.8125rem;font-weight:650;color:var(--ink-2);background:var(--sunken);white-space:normal}
.only{display:block;font-size:.875rem;margin-top:.5rem}
.grid:has(.only input:checked) .alike{display:none}
.cells{list-style:none;padding:0;margin:.25rem 0;display:grid;gap:.3rem;font-size:.875rem}
.cell-evidence{border-top:1px solid var(--rule-2);padding:.15rem 0;scroll-margin-top:4rem}
.cell-evidence summary{font-size:.9375rem;color:var(--ink)}
.close{display:none}
@media screen and (min-width:64rem){
.js .cell-evidence:target{position:fixed;inset:0 0 0 auto;width:min(44rem,60vw);overflow:auto;z-index:4;margin:0;padding:1rem 1.5rem;background:var(--bg);border-left:1px solid var(--rule);box-shadow:-12px 0 32px rgb(0 0 0/.18)}
.js .cell-evidence:target>.close{display:block;position:absolute;top:1rem;right:1.5rem}
}
.pad{padding:.75rem 1rem;max-height:30rem;overflow:auto}
.steps{display:flex;gap:.25rem;margin:.75rem 0;overflow:hidden}
.steps>svg{flex:none}
.steps ol{flex:1;min-width:0;list-style:none;margin:0;padding:26px 0 0;font-size:.875rem}
.steps li{height:62px;line-height:18px;padding:5px .5rem 0;overflow:hidden;border-radius:6px}
.steps li.lines-4{height:80px}
.steps li.lines-5{height:98px}
.steps li.lines-6{height:116px}
.steps li.faulty{height:auto;padding-bottom:5px}
.steps li.faulty .change{white-space:normal}
.steps li.lit,.steps li.faulty{background:var(--sunken)}
.steps .n{color:var(--ink-3);font-size:.8125rem}
.change{font-size:.8125rem;white-space:nowrap}
.change del{color:var(--ink-3);text-decoration:none}
.change ins{text-decoration:none;font-weight:650}
@media (max-width:40rem){
.steps>svg{display:none}
.steps ol{padding:0}
.steps ol>li:nth-child(n){height:auto;padding-bottom:5px}
.change{white-space:normal}
}
.region-line{stroke:var(--c);stroke-width:2;opacity:.55}
.message{fill:none;stroke:var(--ink-2);stroke-width:1.4}
.message.open{stroke-dasharray:4 3}
.message-head{fill:var(--ink-2)}
.message-lost,.faulty-cross{fill:none;stroke:var(--failed);stroke-width:2;stroke-linecap:round}
.faulty-ring{fill:var(--failed-bg);stroke:var(--failed);stroke-width:2.5}
.never{fill:var(--failed);font-weight:650}
.link-cut{stroke:var(--failed);stroke-width:2;stroke-dasharray:2 4}
.link-healed{stroke:var(--passed);stroke-width:2}
.number{fill:var(--ink-2);font-size:10.5px}
`;
