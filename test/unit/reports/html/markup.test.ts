import { describe, expect, it } from "vitest";
import { html, Markup, name, render, trusted } from "../../../../reports/html/markup.ts";

describe("building markup", () => {
  it("the html template tag escapes interpolated text, but not nested markup", () => {
    expect(render(html`<p title="${'"x"'}">${"<b>"}${html`<i>${"&"}</i>`}</p>`)).toBe(
      '<p title="&quot;x&quot;">&lt;b&gt;<i>&amp;</i></p>',
    );
  });

  it("the html template tag renders lists and numbers, and omits null, undefined and false", () => {
    expect(render(html`${["a", html`<br>`]}${1.23456}${null}${undefined}${false}${0}`)).toBe("a<br>1.230");
  });

  it("HTML rendering rejects a plain object that imitates Markup", () => {
    expect(render(JSON.parse('["<x>"]'))).toBe("&lt;x&gt;");
    expect(() => render(JSON.parse('{"text":"<x>"}'))).toThrow();
  });

  it("HTML rendering truncates long text and escapes invisible characters", () => {
    expect(render("x".repeat(10_000)).length).toBeLessThan(1600);
    expect(render("a\u202eb")).toBe("a\\u202eb");
    expect(name("n".repeat(100))).toBe(`${"n".repeat(60)}… (100 characters)`);
  });

  it("HTML rendering does not escape trusted markup", () => {
    expect(trusted("<style>")).toBeInstanceOf(Markup);
    expect(render(trusted("a<b"))).toBe("a<b");
  });
});
