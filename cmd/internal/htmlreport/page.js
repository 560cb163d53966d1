'use strict';
(() => {
  const $ = (id) => document.getElementById(id);
  const make = (name, props, ...children) => {
    const e = Object.assign(document.createElement(name), props);
    e.append(...children.filter((c) => c !== undefined));
    return e;
  };

  document.addEventListener('click', async (event) => {
    const button = event.target.closest('.copy');
    if (!button) return;
    const code = button.previousElementSibling;
    try {
      await navigator.clipboard.writeText(code.textContent);
    } catch { // no permission: the old way, which leaves the command selected
      getSelection().selectAllChildren(code);
      document.execCommand('copy');
    }
    button.textContent = 'Copied';
    setTimeout(() => { button.textContent = 'Copy'; }, 1500);
  });

  const unpack = async () => {
    const text = atob($('data').textContent.replace(/-/g, '+').replace(/_/g, '/'));
    const bytes = Uint8Array.from(text, (c) => c.charCodeAt(0));
    const plain = new Blob([bytes]).stream().pipeThrough(new DecompressionStream('gzip'));
    return JSON.parse(await new Response(plain).text());
  };

  const start = (map) => {
    const canvas = $('canvas'), context = canvas.getContext('2d');
    const sum = (list) => { let n = 0; return list.map((d) => (n += d)); };
    const id = sum(map.id), first = sum(map.start), end = first.map((s, i) => s + map.width[i]);
    const parts = map.keys.length, regions = id.length;
    const copies = map.texts.map((t) => t); // parsed when they are needed
    const cells = (text) => {
      if (typeof copies[text] === 'string') {
        const n = copies[text].split(' ').map(Number), pairs = [];
        for (let i = 0; i + 1 < n.length; i += 2) pairs.push([n[i], n[i + 1]]);
        copies[text] = pairs;
      }
      return copies[text];
    };
    const key = (i) => (i === 0 ? 'the first key' : i >= parts ? 'the last key' : map.keys[i]);
    const range = (r) => `${key(first[r])} … ${key(end[r])}`;
    const storeName = (s) => `store ${map.stores[s].id}`;
    const state = (r) => (map.after ? map.is[r] : map.was[r]);

    // Lanes of the map: all keys, then one for each store; both before and after the repair.
    const lanes = [];
    const block = (title, whole, column) => {
      const stores = map.stores.map((_, s) => ({ name: storeName(s), region: [], state: [] }));
      column.forEach((text, r) => cells(text).forEach(([s, is]) => {
        stores[s].region.push(r);
        stores[s].state.push(is);
      }));
      const all = { name: 'all keys', region: [...id.keys()], state: whole, whole: true };
      [...(map.after ? [all] : []), ...stores].forEach((lane, i) => {
        lanes.push(Object.assign(lane, { title: i === 0 ? title : '' }));
      });
    };
    if (map.after) {
      block('Before', map.was, map.before);
      // The states 1 and 2 are those of regions that are no more.
      block('After', map.is.map((s) => (s > 2 ? s : 0)), map.then);
    } else {
      block('Now', map.was, map.before);
    }

    let from = 0, to = parts; // the visible parts of the key space
    let selected = -1, filter = new Set(), hits = null, shown = 50;
    let width = 0, gutter = 0, colours = [];

    const layout = () => {
      const thin = map.stores.length > 40 ? 5 : map.stores.length > 12 ? 9 : 16;
      let y = 30;
      for (const lane of lanes) {
        if (lane.title) y += 24;
        if (lane.title && y > 60) y += 14;
        lane.y = y;
        lane.h = lane.whole ? 26 : thin;
        y += lane.h + (lane.whole ? 8 : thin > 5 ? 3 : 1);
      }
      return y + 12;
    };
    const x = (part) => gutter + ((part - from) / (to - from)) * (width - gutter);

    // measure counts, for each pixel of a lane, the regions by state, and finds the one with the
    // highest state. Regions that the search has found have 16 added to their state, so that they win.
    const measure = (lane) => {
      const room = width - gutter, scale = room / (to - from);
      const count = new Uint16Array(room * 32), best = new Uint8Array(room);
      const which = lane.which = new Int32Array(room).fill(-1);
      for (let i = 0; i < lane.region.length; i++) {
        const r = lane.region[i];
        if (end[r] <= from || first[r] >= to || !lane.state[i]) continue;
        const value = lane.state[i] + (hits && !hits[r] ? 0 : 16);
        const a = Math.max(0, Math.floor((first[r] - from) * scale));
        const b = Math.min(room, Math.max(a + 1, Math.floor((end[r] - from) * scale)));
        for (let p = a; p < b; p++) {
          count[p * 32 + value]++;
          if (value > best[p]) { best[p] = value; which[p] = r; }
        }
      }
      return { best, count };
    };

    // stack draws a pixel that stands for several regions: each state has its share of the height.
    const stack = (lane, count, best, p) => {
      const lowest = best < 16 ? 1 : 17;
      let all = 0, rest = lane.h;
      for (let s = lowest; s <= best; s++) all += count[p * 32 + s];
      for (let s = best, left = all; left > 0; s--) {
        const n = count[p * 32 + s];
        if (!n) continue;
        left -= n;
        const h = left ? Math.min(rest, Math.max(2, Math.round((lane.h * n) / all))) : rest;
        context.fillStyle = colours[s % 16];
        context.fillRect(gutter + p, lane.y + lane.h - rest, 1, h);
        rest -= h;
      }
    };

    const draw = () => {
      if (!canvas.parentElement.clientWidth) return;
      const style = getComputedStyle(document.documentElement);
      const colour = (name) => style.getPropertyValue(name).trim();
      colours = map.states.map((_, s) => colour(`--s${s}`));
      const height = layout(), ratio = Math.max(devicePixelRatio || 1, 1);
      width = Math.floor(canvas.parentElement.clientWidth) - 12;
      gutter = width < 600 ? 64 : 92;
      canvas.style.height = `${height}px`;
      canvas.width = Math.round((width + 12) * ratio);
      canvas.height = Math.round(height * ratio);
      context.setTransform(ratio, 0, 0, ratio, 0, 0);
      context.textBaseline = 'middle';
      const font = getComputedStyle(document.body).fontFamily;
      const gaps = (width - gutter) / (to - from) > 5;

      // The tables, with as many names as fit.
      context.font = `13px ${font}`;
      map.bands.forEach((band, i) => {
        const next = i + 1 < map.bands.length ? map.bands[i + 1].first : parts;
        if (next <= from || band.first >= to) return;
        const a = Math.max(gutter, x(band.first)), b = Math.min(width, x(next));
        context.fillStyle = colour(i % 2 ? '--line' : '--paper');
        context.fillRect(a, 8, b - a, 22);
        context.fillStyle = colour('--soft');
        let name = band.name;
        if (b - a > 30 && context.measureText(name).width > b - a - 8) {
          name = name.replace(/^[^.]*\./, '');
          while (name.length > 1 && context.measureText(`${name}…`).width > b - a - 8) {
            name = name.slice(0, -1);
          }
          if (!band.name.endsWith(name)) name += '…';
        }
        if (b - a > 30 && (name === band.name || name.length > 5)) {
          context.fillText(name, a + 4, 19.5);
        }
      });

      for (const lane of lanes) {
        if (lane.title) {
          context.font = `600 14px ${font}`;
          context.fillStyle = colour('--ink');
          context.fillText(lane.title, 12, lane.y - 12);
        }
        if (lane.h > 8) {
          context.font = `13px ${font}`;
          context.fillStyle = colour('--soft');
          context.fillText(lane.name, 12, lane.y + lane.h / 2 + 0.5, gutter - 18);
        }
        const { best, count } = measure(lane), { which } = lane;
        context.fillStyle = colour('--paper');
        context.fillRect(gutter, lane.y, width - gutter, lane.h);
        for (let p = 0, q; p < best.length; p = q) {
          for (q = p + 1; q < best.length && best[q] === best[p] &&
            (!gaps || which[q] === which[p]); q++);
          if (!best[p]) continue;
          context.globalAlpha = best[p] < 16 ? 0.2 : 1;
          if (to - from > width - gutter) {
            for (let i = p; i < q; i++) stack(lane, count, best[i], i);
            continue;
          }
          context.fillStyle = colours[best[p] % 16];
          context.fillRect(gutter + p, lane.y, q - p - (gaps ? 1 : 0), lane.h);
        }
        context.globalAlpha = 1;
      }
      if (selected >= 0 && end[selected] > from && first[selected] < to) {
        const a = Math.max(gutter, x(first[selected])), b = Math.min(width, x(end[selected]));
        context.strokeStyle = colour('--ink');
        context.lineWidth = 2;
        context.strokeRect(a - 1, 7, Math.max(3, b - a + 1), height - 16);
      }
    };

    const at = (event) => {
      const box = canvas.getBoundingClientRect();
      const px = Math.floor(event.clientX - box.left) - gutter, y = event.clientY - box.top;
      const lane = lanes.find((l) => y < l.y + l.h + 2) || lanes[lanes.length - 1];
      if (px < 0 || px >= width - gutter) return -1;
      return lane.which[px] < 0 ? lanes[0].which[px] : lane.which[px];
    };

    const timed = (text) => text.split(/(\d{4}-\d\d-\d\dT[\d:.]{8,18}Z)/)
      .map((part, i) => (i % 2 ? make('time', {}, part) : part));
    const dot = (s) => make('i', { className: `s${s}` });
    const command = (text) => make('span', { className: 'command' }, make('code', {}, text),
      make('button', { type: 'button', className: 'copy', ariaLabel: `Copy the command ${text}` },
        'Copy'));

    const describe = (r) => {
      const box = $('region');
      if (r < 0) {
        box.replaceChildren(make('p', {}, 'Choose a region in the map or in the list.'));
        return;
      }
      const before = new Map(cells(map.before[r])), then = new Map(cells(map.then[r]));
      const raft = new Map();
      for (let i = 0, n = map.raft[r] || []; i < n.length; i += 3) {
        raft.set(n[i], [i ? n[i + 1] + n[1] : n[1], map.texts[n[i + 2]]]);
      }
      const cell = (s) => make('td', {}, ...(s ? [make('span', { className: 'part' }, dot(s),
        map.states[s])] : ['–']));
      const rows = map.stores.map((store, s) => [store, s])
        .filter(([, s]) => before.has(s) || then.has(s))
        .map(([store, s]) => make('tr', {}, make('td', {}, `${store.id}`), cell(before.get(s)),
          ...(map.after ? [cell(then.get(s)), make('td', { className: 'n' },
            raft.has(s) ? `${raft.get(s)[0]}` : ''), make('td', {},
            raft.has(s) ? raft.get(s)[1] : '')] : [])));
      const names = ['Store', ...(map.after ? ['Before', 'After', 'Last log entry', ''] : ['State'])];
      const dirs = map.stores.filter((store, s) => before.has(s) && store.name)
        .map((store) => store.name);
      const loss = map.texts[map.loss[r]], why = map.texts[map.why[r]];
      box.replaceChildren(
        make('h3', {}, `Region ${id[r]}`),
        make('p', { className: 'why' }, make('span', { className: 'part' }, dot(state(r)),
          map.states[state(r)])),
        ...(why ? [make('p', {}, ...timed(`Reason: ${why}`))] : []),
        ...(loss ? [make('p', { className: 'loss' }, ...timed(loss))] : []),
        make('dl', {}, make('dt', {}, 'from'), make('dd', {}, key(first[r])),
          make('dt', {}, 'to'), make('dd', {}, key(end[r]))),
        make('div', { className: 'scroll' }, make('table', {},
          make('thead', {}, make('tr', {}, ...names.map((n) => make('th', {}, n)))),
          make('tbody', {}, ...rows))),
        ...(dirs.length ? [make('p', {}), command(
          `tikv-repair region --region ${id[r]} ${dirs.join(' ')}`)] : []));
    };

    const select = (r, reveal) => {
      selected = r;
      describe(r);
      if (r >= 0 && reveal && (first[r] < from || end[r] > to)) {
        const half = (to - from) / 2, middle = (first[r] + end[r]) / 2;
        from = Math.max(0, Math.min(parts - 2 * half, middle - half));
        to = from + 2 * half;
      }
      for (const b of $('list').querySelectorAll('button')) {
        b.ariaCurrent = `${Number(b.dataset.row) === r}`;
      }
      draw();
    };

    const zoom = (factor) => {
      const middle = selected >= 0 ? (first[selected] + end[selected]) / 2 : (from + to) / 2;
      const half = Math.min(parts, Math.max(Math.min(4, parts), (to - from) * factor)) / 2;
      from = Math.max(0, Math.min(parts - 2 * half, middle - half));
      to = from + 2 * half;
      draw();
    };

    const list = () => {
      const found = [];
      for (let r = 0; r < regions; r++) if (!hits || hits[r]) found.push(r);
      $('count').textContent = found.length === regions ? `All ${regions} regions`
        : `${found.length} of ${regions} regions`;
      $('list').replaceChildren(...found.slice(0, shown).map((r) => {
        const b = make('button', { type: 'button', ariaCurrent: `${r === selected}` }, dot(state(r)),
          make('b', {}, `${id[r]}`), make('span', { title: range(r) }, range(r)),
          make('small', {}, map.states[state(r)]));
        b.dataset.row = r;
        return make('li', {}, b);
      }));
      $('more').hidden = found.length <= shown;
    };

    // search marks the regions that have all words, and one of the chosen states.
    const search = () => {
      const words = $('search').value.toLowerCase().split(/\s+/).filter(Boolean);
      shown = 50;
      hits = words.length || filter.size ? new Uint8Array(regions) : null;
      if (hits) {
        const has = words.map((w) => {
          const inside = new Uint8Array(parts);
          for (const t of map.tables) if (t.name.toLowerCase().includes(w)) inside.fill(1, t.first, t.end);
          const keys = map.keys.map((k) => k.toLowerCase().includes(w));
          const texts = map.texts.map((t) => /[a-z]/.test(t) && t.toLowerCase().includes(w));
          const names = map.states.map((s) => s.includes(w));
          return (r) => `${id[r]}` === w || inside.subarray(first[r], end[r]).includes(1) ||
            keys[first[r]] || keys[end[r]] || texts[map.why[r]] || texts[map.loss[r]] ||
            names[state(r)];
        });
        for (let r = 0; r < regions; r++) {
          hits[r] = (!filter.size || filter.has(state(r))) && has.every((h) => h(r)) ? 1 : 0;
        }
      }
      list();
      draw();
    };

    const counts = map.states.map(() => 0);
    for (let r = 0; r < regions; r++) counts[state(r)]++;
    const present = new Set(lanes.flatMap((lane) => [...new Set(lane.state)]));
    counts.forEach((n, s) => {
      if (!s || !n && !present.has(s)) return;
      if (!n) { // only in the lanes before the repair
        $('legend').append(make('span', {}, dot(s), map.states[s]));
        return;
      }
      const b = make('button', { type: 'button', ariaPressed: 'false' }, dot(s),
        `${map.states[s]} ${n}`);
      b.onclick = () => {
        if (!filter.delete(s)) filter.add(s);
        b.ariaPressed = `${filter.has(s)}`;
        search();
      };
      $('legend').append(b);
    });

    const step = (by) => {
      let r = selected;
      do r += by; while (r >= 0 && r < regions && hits && !hits[r]);
      if (r >= 0 && r < regions) select(r, true);
    };
    const keys = {
      ArrowRight: () => step(1), ArrowLeft: () => (selected < 0 ? step(1) : step(-1)),
      '+': () => zoom(0.5), '=': () => zoom(0.5), '-': () => zoom(2), 0: () => zoom(Infinity),
    };
    canvas.onkeydown = (event) => {
      if (!keys[event.key] || event.ctrlKey || event.metaKey || event.altKey) return;
      event.preventDefault();
      keys[event.key]();
    };
    canvas.onclick = (event) => { select(at(event), false); };
    canvas.ondblclick = () => zoom(0.25);
    canvas.onpointermove = (event) => {
      const r = at(event);
      $('under').textContent = r < 0 ? '' : `Region ${id[r]}, ${map.states[state(r)]}: ${range(r)}`;
    };
    $('in').onclick = () => zoom(0.5);
    $('out').onclick = () => zoom(2);
    $('whole').onclick = () => zoom(Infinity);
    let typing = 0;
    $('search').oninput = () => {
      clearTimeout(typing);
      typing = setTimeout(search, 100);
    };
    $('more').onclick = () => { shown += 200; list(); };
    $('list').onclick = (event) => {
      const b = event.target.closest('button');
      if (b) select(Number(b.dataset.row), true);
    };
    for (const b of document.querySelectorAll('.show')) {
      const r = id.indexOf(Number(b.dataset.region));
      b.hidden = r < 0;
      b.onclick = () => {
        select(r, true);
        $('map').scrollIntoView();
      };
    }
    document.addEventListener('keydown', (event) => {
      if (event.key !== '/' || document.activeElement === $('search')) return;
      event.preventDefault();
      $('search').select();
    });
    const printed = (on) => () => {
      document.documentElement.classList.toggle('printed', on);
      draw();
    };
    addEventListener('beforeprint', printed(true));
    addEventListener('afterprint', printed(false));
    matchMedia('(prefers-color-scheme: dark)').addEventListener('change', draw);

    $('tools').hidden = false;
    list();
    // The worst region is the first that people look for.
    const worstState = Math.max(...id.keys().map(state));
    select([...id.keys()].findIndex((r) => state(r) === worstState), false);
    new ResizeObserver(draw).observe(canvas.parentElement);
    document.documentElement.dataset.ready = 'true';
  };

  if (!$('tools')) return;
  unpack().then(start, () => { $('old').hidden = false; });
})();
