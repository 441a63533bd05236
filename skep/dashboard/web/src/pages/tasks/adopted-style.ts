/** A replacement for `<style>` that the content security policy allows. xterm.js uses it: see build.js. */
class AdoptedStyle extends HTMLElement {
  private sheet = new CSSStyleSheet();

  override set textContent(rules: string) {
    this.sheet.replaceSync(rules);
  }

  connectedCallback(): void {
    document.adoptedStyleSheets.push(this.sheet);
  }

  disconnectedCallback(): void {
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter(
      (other) => other !== this.sheet,
    );
  }
}

customElements.define("adopted-style", AdoptedStyle);
