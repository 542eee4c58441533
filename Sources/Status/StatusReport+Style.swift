extension StatusReport {
  /// The page's response headers. The CSP allows only the inline stylesheet, by its SHA-256; a
  /// scenario test prints the new digest when `style` changes.
  package static let pageFields: StaticString = """
    Content-Security-Policy: default-src 'none'; \
    style-src 'sha256-qNmLo6owOaoYwvwUcwuYbUVo5hPSb25YMoo+aKf8xJ0='; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'\r
    X-Content-Type-Options: nosniff\r
    Referrer-Policy: no-referrer\r\n
    """

  /// The page's stylesheet. It is inserted without escaping, so never interpolate external input.
  static let style = """
    :root{--back:#f5f6f4;--card:#fff;--text:#1c2326;--soft:#5c676d;--line:#e3e6e2;\
    --fine:#1b7549;--fine-back:#e8f4ec;--warning:#8a5a00;--warning-back:#fdf3dc;\
    --alarm:#b3261e;--alarm-back:#fdebe9}
    @media (prefers-color-scheme:dark){:root{--back:#121517;--card:#1b1f22;--text:#e5e8e9;\
    --soft:#9aa5ab;--line:#2c3236;--fine:#63c994;--fine-back:#17291f;--warning:#e9b949;\
    --warning-back:#2d2514;--alarm:#ff8a80;--alarm-back:#331b1a}}
    *{box-sizing:border-box;margin:0;padding:0}
    body{background:var(--back);color:var(--text);font:1rem/1.5 system-ui,sans-serif;\
    padding:clamp(.75rem,3vw,2.5rem);font-variant-numeric:tabular-nums}
    main{display:grid;gap:1rem;grid-template-columns:repeat(auto-fit,minmax(min(100%,26rem),1fr));\
    max-width:72rem;margin:auto}
    header,section{background:var(--card);border:1px solid var(--line);border-radius:.75rem;\
    padding:clamp(1rem,3vw,1.5rem);min-width:0}
    header{grid-column:1/-1;--tone:var(--fine);--tone-back:var(--fine-back);\
    border-color:var(--tone);background:var(--tone-back)}
    .warning{--tone:var(--warning);--tone-back:var(--warning-back)}
    .alarm{--tone:var(--alarm);--tone-back:var(--alarm-back)}
    .verdict{color:var(--tone);font-weight:600;display:flex;align-items:center;gap:.6rem}
    .sign{display:grid;place-items:center;width:1.75rem;height:1.75rem;border-radius:50%;\
    background:var(--tone);color:var(--card);font-weight:700}
    h1{font-size:clamp(1.6rem,6vw,2.75rem);line-height:1.2;margin:.75rem 0 .25rem;\
    overflow-wrap:anywhere}
    section code{color:var(--soft)}
    h2{font-size:1rem;margin-bottom:.5rem}
    code{font:.875em ui-monospace,monospace;overflow-wrap:anywhere}
    small,.note,footer,time{color:var(--soft);font-size:.875rem}
    header time{color:inherit;font-size:inherit}
    time{white-space:nowrap}
    ul,ol{list-style:none}
    li{display:flex;flex-wrap:wrap;align-items:center;gap:.25rem .75rem;padding:.6rem 0;\
    border-top:1px solid var(--line)}
    .note{padding-top:.6rem;border-top:1px solid var(--line)}
    .problems{margin-top:1rem}
    .problems li{display:block;border-color:var(--tone)}
    .problems+.note{border:0}
    strong{color:var(--tone)}
    .name{flex:1 1 12rem;min-width:0;overflow-wrap:anywhere}
    .name>*{display:block}
    .role{border:1px solid var(--line);border-radius:1rem;padding:.1rem .75rem;font-size:.875rem}
    .active{font-weight:600}
    .active .role{--tone:var(--fine);background:var(--tone);border-color:var(--tone);\
    color:var(--card)}
    .active .role::before{content:"✓ "}
    .unhealthy .role{color:var(--warning);border-color:var(--warning)}
    .unhealthy .role::before{content:"! "}
    dl{display:grid;grid-template-columns:repeat(2,minmax(0,1fr));gap:1rem 1.5rem;\
    padding:.75rem 0 1rem}
    dt{color:var(--soft);font-size:.875rem}
    dd b{font-size:1.5rem;line-height:1.3}
    dd small{display:block}
    .none span{color:var(--warning)}
    ol small{margin-left:auto}
    ol .cost{flex-basis:100%}
    .expiring .role{border:0;padding:0}
    meter{appearance:none;flex:1 0 100%;height:.375rem;border:0;border-radius:1rem;\
    background:var(--line);overflow:hidden}
    meter::-webkit-meter-bar{grid-row:1/-1;border:0;background:none}
    meter::-webkit-meter-optimum-value{background:var(--fine)}
    meter::-webkit-meter-suboptimum-value{background:var(--warning)}
    meter::-webkit-meter-even-less-good-value{background:var(--alarm)}
    meter:-moz-meter-optimum::-moz-meter-bar{background:var(--fine)}
    meter:-moz-meter-sub-optimum::-moz-meter-bar{background:var(--warning)}
    meter:-moz-meter-sub-sub-optimum::-moz-meter-bar{background:var(--alarm)}
    footer{max-width:72rem;margin:1.25rem auto 0}
    a{color:inherit}
    """
}
