//! The document around a page: head, navigation, user, and the banner for a lost stream.

use maud::{DOCTYPE, Markup, html};

use super::blocks::{Tone, failure, notice};
use super::forms::{Field, hidden};
use super::page::Page;
use super::section::Section;
use super::user_text::{message, plain, text};

/// The parts of a document that do not come from its view.
pub struct Chrome<'a> {
    /// `None` on a cluster without logins.
    pub user: Option<&'a str>,
    /// Identifies the cluster or the node, below the navigation.
    pub cluster: &'a str,
    /// The result of the preceding action.
    pub notice: Option<&'a str>,
    /// The URL of the events that update the page.
    pub stream: Option<&'a str>,
}

pub fn document(page: &Page, chrome: &Chrome<'_>) -> Markup {
    let body = html! {
        a.skip href="#main" { "Skip to content" }
        header.sidebar {
            a.brand href="/" { (brand()) }
            span #connection {}
            @if page.is_read_only { span.badge.warning.read-only title="This console cannot change the cluster" { "Read-only" } }
            button.menu-button type="button" popovertarget="menu" { "Menu" }
            div #menu popover { (navigation(page.section)) (account(chrome)) }
        }
        main #main tabindex="-1" data-stream=[chrome.stream] {
            div #banner role="alert" {}
            @if let Some(result) = chrome.notice { div role="status" { (notice(Tone::Good, message(result))) } }
            div.stack data-region="page" { (page.content(true)) }
        }
    };
    root(&page.title, &page.assets, &body)
}

/// The state of the login form.
pub struct Login<'a> {
    pub mechanisms: &'a [&'a str],
    pub mechanism: &'a str,
    pub user: &'a str,
    /// The URL to open after the login.
    pub next: &'a str,
    pub error: Option<&'a str>,
}

/// A document without navigation.
pub fn login(login: &Login<'_>) -> Markup {
    let mechanisms: Vec<_> = login.mechanisms.iter().map(|&name| (name, name)).collect();
    let mut password = Field::password("password", "Password").autocomplete("current-password").required();
    if login.mechanisms.contains(&"OAUTHBEARER") {
        password = password.hint("With OAUTHBEARER, enter the token here and no name.");
    }
    let body = html! {
        main.login {
            div.brand { (brand()) }
            form.card.stack method="post" action="/login" {
                div { h1 { "Log in" } p.lead { "Use the credentials of your Kafka client." } }
                @if let Some(error) = login.error { (failure(error)) }
                (Field::text("user", "User", login.user).autocomplete("username"))
                (password)
                @if mechanisms.len() > 1 {
                    (Field::select("mechanism", "Mechanism", login.mechanism, &mechanisms))
                } @else {
                    (hidden("mechanism", login.mechanism))
                }
                (hidden("next", login.next))
                button.button.info { "Log in" }
            }
        }
    };
    root("Log in", &[], &body)
}

fn root(title: &str, assets: &[&str], body: &Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (plain(title)) " · Quorate" }
                link rel="icon" href="/assets/icon.svg";
                @for name in ["console.css", "console.js"].iter().chain(assets) {
                    @if name.ends_with(".css") {
                        link rel="stylesheet" href={ "/assets/" (name) };
                    } @else {
                        script type="module" src={ "/assets/" (name) } {}
                    }
                }
            }
            body { (body) }
        }
    }
}

fn brand() -> Markup {
    html! { img src="/assets/icon.svg" alt="" width="32" height="32"; "Quorate" }
}

fn navigation(current: Option<Section>) -> Markup {
    html! {
        nav aria-label="Main" {
            @for (heading, sections) in Section::MENU {
                p { (heading) }
                @for &section in sections {
                    @let (label, path) = section.link();
                    a href=(path) aria-current=[(Some(section) == current).then_some("page")] {
                        svg viewBox="0 0 20 20" aria-hidden="true" { path d=(section.icon()) {} }
                        (label)
                    }
                }
            }
        }
    }
}

fn account(chrome: &Chrome<'_>) -> Markup {
    html! {
        div.account {
            @if let Some(user) = chrome.user {
                form method="post" action="/logout" { strong { (text(user)) } button { "Log out" } }
            }
            p { (text(chrome.cluster)) }
            p { "Version " (env!("CARGO_PKG_VERSION")) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hostile_text_stays_short_text_in_every_part_of_a_document() {
        let name = &"</title><x>\u{202e}\0".repeat(100_000);
        let chrome = Chrome { user: Some(name), cluster: name, notice: Some(name), stream: None };
        let page = Page::new(Section::Groups, name).crumb(name, "/");
        let form = Login { mechanisms: &[], mechanism: "", user: "<x>", next: "<x>", error: Some(name) };
        for html in [document(&page, &chrome).0, login(&form).0] {
            assert!(!html.contains("<x>") && !html.contains(['\u{202e}', '\0']));
            assert!(html.len() < 30_000, "{}", html.len());
        }
    }
}
