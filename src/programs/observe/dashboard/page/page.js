// Shows the state that came with the page, and then that of state.json every second.
//
// Strings of the state come from the store's users, and arrive escaped. They become text nodes, and
// nothing else.
"use strict";

const REFRESH_MS = 1000;
const ANSWER_TIMEOUT_MS = 5000;
const SNAPSHOTS_SHOWN = 6;
const QUOTAS_SHOWN = 12;
const UNKNOWN = "–";

// Values as text

function count(value) {
  return Math.round(value).toLocaleString("en-US");
}

function rounded(value) {
  return value >= 100 ? count(value) : String(Number(value.toPrecision(value < 10 ? 2 : 3)));
}

function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let unit = 0;
  for (; bytes >= 1024 && unit + 1 < units.length; ++unit) bytes /= 1024;
  return `${rounded(bytes)} ${units[unit]}`;
}

function duration(ms) {
  if (ms === null) return UNKNOWN;
  if (ms === 0) return "0 ms";
  if (ms < 1) return `${rounded(ms * 1000)} µs`;
  if (ms < 1000) return `${rounded(ms)} ms`;
  if (ms < 60e3) return `${rounded(ms / 1000)} s`;
  if (ms < 3600e3) return `${Math.floor(ms / 60e3)} min`;
  return ms < 48 * 3600e3 ? `${Math.floor(ms / 3600e3)} h` : `${Math.floor(ms / 86400e3)} days`;
}

function age(time, now) {
  return duration(Math.max(Math.round((now - time) / 1000), 1) * 1000);
}

// The Swedish format is that of ISO 8601. Times are in the browser's time zone.
const timeOfDay = (time) => new Date(time).toLocaleTimeString("sv");
const dateAndTime = (time) => new Date(time).toLocaleString("sv");

// Elements

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children);
  return made;
}

// Leaves text that has not changed alone, so that it can be selected, and is not read aloud again.
function setText(selector, text) {
  const target = document.querySelector(selector);
  if (target.textContent !== text) target.textContent = text;
}

function setTile(id, figure, note) {
  setText(`#${id} .figure`, figure);
  setText(`#${id} .note`, note);
}

const badge = (level, text) => element("span", `badge ${level}`, text);

// A column is [heading, class, function from a row to a string or an element].
function setTable(id, columns, rows, note = "") {
  setText(`#${id} .note`, note);
  const table = document.querySelector(`#${id} table`);
  const selection = getSelection();
  if (!selection.isCollapsed && table.contains(selection.anchorNode)) return;  // Let it be copied.
  const head = element("tr", "", ...columns.map(([text, kind]) => element("th", kind, text)));
  const body = rows.map((row) =>
    element("tr", "", ...columns.map(([, kind, cell]) => element("td", kind, cell(row)))));
  table.replaceChildren(element("thead", "", head), element("tbody", "", ...body));
  table.hidden = rows.length === 0;
}

// Graphs

const MARGIN = {left: 54, right: 8, top: 8, bottom: 20};
const GAP_MS = 3500;  // Points that are further apart are not joined.

function shape(tag, attributes, text = "") {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.textContent = text;
  return made;
}

// A scale has the values of its grid lines, and maps a value to a height from 0 to 1.
function linearScale(values) {
  const least = Math.max(...values, 4) / 4;
  const power = 10 ** Math.floor(Math.log10(least));
  const step = power * [1, 2, 5, 10].find((factor) => factor * power >= least);
  const steps = Math.ceil(4 * least / step);
  return {
    ticks: Array.from({length: steps + 1}, (_, i) => i * step),
    height: (value) => value / (steps * step),
  };
}

function logarithmicScale(values) {
  const low = Math.floor(Math.log10(Math.min(...values, 0.1)));
  const high = Math.ceil(Math.log10(Math.max(...values, 1)));
  return {
    ticks: Array.from({length: high - low + 1}, (_, i) => 10 ** (low + i)),
    height: (value) => (Math.log10(value) - low) / (high - low),
  };
}

// Splits the history into the stretches in which `member` is known.
function stretches(history, member) {
  const all = [];
  let previous = -Infinity;
  for (const point of history.filter((one) => one[member] !== null)) {
    if (point.at - previous > GAP_MS) all.push([]);
    all.at(-1).push(point);
    previous = point.at;
  }
  return all;
}

function drawGraph(id, state, {series, makeScale, label, isFilled}) {
  const svg = document.getElementById(id);
  const [left, right] = [MARGIN.left, svg.clientWidth - MARGIN.right];
  const [top, bottom] = [MARGIN.top, svg.clientHeight - MARGIN.bottom];
  const known = state.now - (state.history[0]?.at ?? state.now);
  const span = [60e3, 120e3].find((one) => one >= known) ?? 300e3;
  const history = state.history.filter((point) => point.at >= state.now - span);
  const values = Object.keys(series).flatMap((member) => history.map((point) => point[member]));
  const scale = makeScale(values.filter((value) => value !== null));
  const x = (time) => (right - (right - left) * (state.now - time) / span).toFixed(1);
  const y = (value) => (bottom - (bottom - top) * scale.height(value)).toFixed(1);

  const shapes = scale.ticks.flatMap((tick) => [
    shape("line", {class: "grid", x1: left, x2: right, y1: y(tick), y2: y(tick)}),
    shape("text", {x: left - 8, y: y(tick), dy: 4, "text-anchor": "end"}, label(tick)),
  ]);
  const step = span > 120e3 ? 60e3 : span / 4;
  for (let back = 0; back <= span; back += step) {
    const before = step < 60e3 ? `${back / 1000} s` : duration(back);
    const text = back === 0 ? "now" : `−${before}`;
    const anchor = back === 0 ? "end" : "middle";
    const at = x(state.now - back);
    shapes.push(shape("text", {x: at, y: bottom + 16, "text-anchor": anchor}, text));
  }
  for (const death of state.deaths.filter((one) => state.now - one.ended_at <= span)) {
    const at = x(Math.min(death.ended_at, state.now));
    shapes.push(shape("line", {class: "death", x1: at, x2: at, y1: top, y2: bottom}),
                shape("text", {class: "death", x: at, y: top, dx: -4, dy: 12}, "death"));
  }
  for (const [member, color] of Object.entries(series)) {
    for (const points of stretches(history, member)) {
      const d = `M${points.map((point) => `${x(point.at)} ${y(point[member])}`).join("L")}h0`;
      const closed = `${d}V${bottom}H${x(points[0].at)}Z`;
      if (isFilled) shapes.push(shape("path", {class: `area ${color}`, d: closed}));
      shapes.push(shape("path", {class: `line ${color}`, d}));
    }
  }
  svg.replaceChildren(...shapes);
}

// The parts of the page

function showHealth({level, text}, isStale) {
  document.getElementById("health").className = level;
  setText("#health", text);
  document.querySelector("main").classList.toggle("stale", isStale);
}

function showHeader(state) {
  const mark = state.health.level === "ok" ? "" : "(!) ";
  document.title = `${mark}${state.label || state.store} – Plumeria`;
  document.getElementById("nameless").hidden = state.names;
  setText("#label", state.label);
  setText("#store", state.store);
  setText("#updated", `updated ${timeOfDay(state.now)}`);
  const coordinator = state.coordinator && `coordinator ${state.coordinator}`;
  const servers = state.lock_servers.map(({address, version}) => {
    const name = address ? `lock server ${address}` : coordinator || "coordinator";
    return `${name}, version ${version || UNKNOWN}`;
  });
  setText("#coordinator", servers.join("; ") || coordinator);
}

function showActivity(state) {
  const {activity} = state;
  setTile("operations", `${count(activity.operations_per_second)} /s`,
          `calls that wait: ${count(activity.waiting)}`);
  setTile("latency", duration(activity.p99_ms),
          activity.median_ms === null ? "no calls" : `median ${duration(activity.median_ms)}`);
  setTile("throughput", `${size(activity.read_per_second + activity.written_per_second)}/s`,
          `read ${size(activity.read_per_second)}/s, ` +
          `written ${size(activity.written_per_second)}/s`);
  drawGraph("operations-graph", state, {
    series: {operations_per_second: "first"}, makeScale: linearScale, label: count, isFilled: true,
  });
  drawGraph("latency-graph", state, {
    series: {p99_ms: "second", median_ms: "first"}, makeScale: logarithmicScale, label: duration,
  });
}

// The size and what is available are those of the host's file system or of the pool, which hold
// other data too. On a pool and on an embedded mount the store's own use is not known.
function showSpace({store, space, space_error}) {
  const onPool = store.startsWith("rados://");
  const isOwn = !onPool && space?.used_by_store !== null;
  document.querySelector("#space h2").textContent =
      `Space used ${isOwn ? "by the store" : onPool ? "in the pool" : "on the host's disk"}`;
  const percent = space?.size ? 100 * (1 - space.available / space.size) : 0;
  const bar = document.querySelector("#space .bar div");
  bar.style.width = `${percent}%`;
  bar.className = space?.nearly_full ? "warning" : "";
  if (!space) return setTile("space", UNKNOWN, space_error);
  setTile("space", size(isOwn ? space.used_by_store : space.size - space.available),
          `${onPool ? "pool" : "host's disk"}: ${count(percent)} % full, ` +
          `${size(space.available)} available`);
}

function showMounts({mounts}) {
  const levels = {live: "ok", silent: "warning", evicted: "warning"};
  const reported = (cell) => (mount) => (mount.activity ? cell(mount) : UNKNOWN);
  setTable("mounts", [
    ["Mount", "path", (mount) => mount.label],
    ["State", "", (mount) => badge(levels[mount.state] ?? "critical", mount.state)],
    ["Version", "", (mount) => mount.version || UNKNOWN],
    ["Lease", "number", (mount) => String(mount.lease)],
    ["Time left", "number",
     (mount) => (mount.left_ms > 0 ? `${(mount.left_ms / 1000).toFixed(1)} s` : UNKNOWN)],
    ["Operations", "number",
     reported((mount) => `${count(mount.activity.operations_per_second)} /s`)],
    ["99th pct.", "number", reported((mount) => duration(mount.activity.p99_ms))],
    ["Read", "number", reported((mount) => `${size(mount.activity.read_per_second)}/s`)],
    ["Written", "number", reported((mount) => `${size(mount.activity.written_per_second)}/s`)],
    ["Locks", "number", reported((mount) => count(mount.locks))],
    ["Cache", "number", reported((mount) => size(mount.cache_used))],
    ["Dirty", "number", reported((mount) => size(mount.dirty_data))],
  ], mounts, mounts.length ? "" : "Nothing is mounted.");

  const lost = mounts.flatMap(({label, lost_paths = []}) =>
    lost_paths.map((path) => ({label, path})));
  document.getElementById("lost").hidden = lost.length === 0;
  setTable("lost", [["Path", "path", (one) => one.path], ["Mount", "path", (one) => one.label]],
           lost);
}

function showConflicts({waiting, contended}) {
  document.getElementById("waiting").hidden = waiting.length === 0;
  setTable("waiting", [
    ["Path", "path", (call) => call.path],
    ["Call", "", (call) => call.operation],
    ["Process", "", (call) => (call.pid ? `${call.command} (${call.pid})` : UNKNOWN)],
    ["Mount", "path", (call) => call.mount],
    ["Waits for", "prose", (call) => call.holder || UNKNOWN],
    ["Waited", "number", (call) => duration(call.waited_ms)],
  ], waiting);
  setTable("contended", [
    ["Path", "path", (one) => one.path],
    ["Conflicts", "number", (one) => count(one.conflicts)],
    ["Waited", "number", (one) => duration(one.waited_ms)],
  ], contended, contended.length ? "" : "No mount has had to wait for another.");
}

function showQuotas({quotas}) {
  const level = (part) => (part >= 1 ? "critical" : part > 0.9 ? "warning" : "ok");
  const percent = (part) => badge(level(part), `${Math.floor(100 * part)} %`);
  const columns = (heading, used, limit, text) => [
    [heading, "number", (one) => text(one[used])],
    ["Limit", "number", (one) => (one[limit] ? text(one[limit]) : "none")],
    ["Used", "number", (one) => (one[limit] ? percent(one[used] / one[limit]) : UNKNOWN)],
  ];
  const walk = (one) => (one.removed ? " (partly removed)" : " (partly counted)");
  const more = quotas.length - QUOTAS_SHOWN;
  document.getElementById("quotas").hidden = quotas.length === 0;
  setTable("quotas", [
    ["Directory", "path",
     (one) => (one.path ?? `quota ${one.id}`) + (one.unfinished ? walk(one) : "")],
    ...columns("Size", "bytes_used", "bytes_limit", size),
    ...columns("Inodes", "inodes_used", "inodes_limit", count),
  ], quotas.slice(0, QUOTAS_SHOWN), more > 0 ? `And ${more} more.` : "");
}

function showSnapshots({snapshots, snapshots_error, store, now}) {
  const columns = [
    ["Name", "path", (one) => one.name],
    ["Created", "", (one) => dateAndTime(one.created_at)],
    ["Age", "number", (one) => age(one.created_at, now)],
  ];
  // Ceph does not tell how much space a snapshot keeps.
  if (!store.startsWith("rados://")) columns.push(["Keeps", "number", (one) => size(one.kept)]);
  if (!snapshots) return setTable("snapshots", columns, [], snapshots_error || "Not known yet.");
  const older = snapshots.length - SNAPSHOTS_SHOWN;
  const note = snapshots.length === 0 ? "There is none." : older > 0 ? `And ${older} older.` : "";
  setTable("snapshots", columns, snapshots.slice(0, SNAPSHOTS_SHOWN), note);
}

function showScrub({scrub, now}) {
  const found = (number, level) => badge(number ? level : "ok", count(number));
  setTable("scrub", [
    ["Ended", "", (one) => `${dateAndTime(one.finished_ms)}, ${age(one.finished_ms, now)} ago`],
    ["Files", "number", (one) => count(one.files)],
    ["Data read", "number", (one) => (one.bytes === null ? "none" : size(one.bytes))],
    ["Unreadable", "number", (one) => found(one.unreadable, "critical")],
    ["Damaged", "number", (one) => found(one.damaged, "critical")],
  ], scrub ? [scrub] : [], scrub ? "" : "No scrub is known.");
}

function showDeaths({deaths, now}) {
  const recovery = (death) => (death.recovered_at === null
    ? badge("critical", "not yet")
    : badge("ok", `recovered in ${duration(Math.max(death.recovered_at - death.ended_at, 1))}`));
  setTable("deaths", [
    ["Mount", "path", (death) => death.label],
    ["Lease", "", (death) => String(death.lease)],
    ["Ended", "", (death) => `${dateAndTime(death.ended_at)}, ${age(death.ended_at, now)} ago`],
    ["Why", "prose", (death) => death.why],
    ["Recovery", "", recovery],
  ], deaths, deaths.length ? "" : "No mount has died.");
}

function show(state) {
  showHealth(state.health, state.stale);
  showHeader(state);
  showActivity(state);
  showSpace(state);
  showMounts(state);
  showConflicts(state);
  showQuotas(state);
  showSnapshots(state);
  showScrub(state);
  showDeaths(state);
}

async function fetchState() {
  try {
    const response = await fetch("state.json", {signal: AbortSignal.timeout(ANSWER_TIMEOUT_MS)});
    return response.ok ? await response.json() : null;
  } catch {
    return null;
  }
}

async function refresh() {
  const state = await fetchState();
  setTimeout(refresh, REFRESH_MS);
  if (state) return show(state);
  document.title = "(!) Plumeria";
  showHealth({level: "critical", text: "plumeria dashboard does not answer; these figures are old"},
             true);
}

show(JSON.parse(document.getElementById("state").textContent));
setTimeout(refresh, REFRESH_MS);
