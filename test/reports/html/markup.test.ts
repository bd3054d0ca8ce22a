import { describe, expect, it } from "vitest";
import { html, Markup, renderHtmlFragment, sanitizeName, trustedHtml } from "../../../reports/html/markup.ts";

describe("building markup", () => {
  it("the html template tag escapes interpolated text, but not nested markup", () => {
    expect(renderHtmlFragment(html`<p title="${'"x"'}">${"<b>"}${html`<i>${"&"}</i>`}</p>`)).toBe(
      '<p title="&quot;x&quot;">&lt;b&gt;<i>&amp;</i></p>',
    );
  });

  it("the html template tag renders lists and numbers, and omits null, undefined and false", () => {
    expect(renderHtmlFragment(html`${["a", html`<br>`]}${1.23456}${null}${undefined}${false}${0}`)).toBe("a<br>1.230");
  });

  it("HTML rendering rejects a plain object that imitates Markup", () => {
    expect(renderHtmlFragment(JSON.parse('["<x>"]'))).toBe("&lt;x&gt;");
    expect(() => renderHtmlFragment(JSON.parse('{"text":"<x>"}'))).toThrow();
  });

  it("HTML rendering truncates long text and escapes invisible characters", () => {
    expect(renderHtmlFragment("x".repeat(10_000)).length).toBeLessThan(1600);
    expect(renderHtmlFragment("a\u202eb")).toBe("a\\u202eb");
    expect(sanitizeName("n".repeat(100))).toBe(`${"n".repeat(60)}… (100 characters)`);
  });

  it("HTML rendering does not escape trusted markup", () => {
    expect(trustedHtml("<style>")).toBeInstanceOf(Markup);
    expect(renderHtmlFragment(trustedHtml("a<b"))).toBe("a<b");
  });
});
