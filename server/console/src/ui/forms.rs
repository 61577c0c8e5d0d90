//! Forms and their fields. The values of fields are neither cut nor changed, because the browser sends them back.

use maud::{Markup, Render, html};

use super::blocks::{Tone, button, command, failure};
use super::user_text::{message, plain, text};

/// The name of a field whose value is another field, encoded as in a URL.
pub const ENCODED_FIELD: &str = "encoded";

/// The state of the form of an action.
pub struct Form {
    /// Differs each time that the form is rendered, and so identifies a repeated submission.
    pub id: u64,
    /// Receives the POST.
    pub url: String,
    /// The equivalent command line.
    pub command: String,
    /// The reason why the last attempt failed.
    pub error: Option<String>,
    /// The name that the user must type into the field `confirm`, if the action is destructive.
    pub confirmation: Option<String>,
}

impl Form {
    pub const ID_FIELD: &str = "form-id";
}

/// `submit` is the label of the button, and `cancel` the URL of the preceding page.
pub fn form(form: &Form, submit: &str, cancel: &str, fields: impl Render) -> Markup {
    html! {
        form.card.stack.action method="post" action=(form.url) data-command={ "/command" (form.url) } {
            @if let Some(error) = &form.error { (failure(error)) }
            (fields)
            @if let Some(name) = &form.confirmation { (confirmation(name)) }
            div.field {
                span.label { "Equivalent command" }
                div #command { (command(&form.command)) }
            }
            input type="hidden" name=(Form::ID_FIELD) value=(form.id);
            footer.toolbar {
                button.button.(if form.confirmation.is_some() { "danger" } else { "info" }) { (submit) }
                (button(cancel, "Cancel", Tone::Neutral))
            }
        }
    }
}

/// A row of fields that become the query of `path`.
pub fn filters(path: &str, submit: &str, fields: impl Render) -> Markup {
    html! { form.filters action=(path) { (fields) button.button.info { (submit) } } }
}

/// Browsers submit each line end as CRLF, and replace NUL. A value with these is encoded, and `Params` decodes it.
pub fn hidden(name: &str, value: &str) -> Markup {
    if value.contains(['\r', '\n', '\0']) {
        let pair = form_urlencoded::Serializer::new(String::new()).append_pair(name, value).finish();
        return hidden(ENCODED_FIELD, &pair);
    }
    html! { input type="hidden" name=(name) value=(value); }
}

fn confirmation(name: &str) -> Markup {
    let label = html! { "Type " code { (text(name)) } " to confirm" };
    Field { label, ..Field::text("confirm", "", "") }.render()
}

/// A control with its label. Its name must be unique in the page.
pub struct Field<'a> {
    control: Control,
    name: &'a str,
    label: Markup,
    value: &'a str,
    hint: Option<&'a str>,
    placeholder: Option<&'a str>,
    autocomplete: &'a str,
    is_required: bool,
}

enum Control {
    Input { kind: &'static str },
    Checkbox { is_checked: bool },
    Select { options: Markup },
    Area,
}

impl<'a> Field<'a> {
    pub fn text(name: &'a str, label: &str, value: &'a str) -> Self {
        Self::new(Control::Input { kind: "text" }, name, label, value)
    }

    pub fn number(name: &'a str, label: &str, value: &'a str) -> Self {
        Self::new(Control::Input { kind: "number" }, name, label, value)
    }

    /// Always empty, so that no response contains a password.
    pub fn password(name: &'a str, label: &str) -> Self {
        Self::new(Control::Input { kind: "password" }, name, label, "").autocomplete("new-password")
    }

    pub fn area(name: &'a str, label: &str, value: &'a str) -> Self {
        Self::new(Control::Area, name, label, value)
    }

    /// Has the value `on` if it is checked, and is absent otherwise.
    pub fn checkbox(name: &'a str, label: &str, is_checked: bool) -> Self {
        Self::new(Control::Checkbox { is_checked }, name, label, "")
    }

    /// Each option is a value and its label.
    pub fn select(name: &'a str, label: &str, value: &str, options: &[(&str, &str)]) -> Self {
        let options = html! {
            @for (option, label) in options { option value=(option) selected[*option == value] { (plain(label)) } }
        };
        Self::new(Control::Select { options }, name, label, "")
    }

    pub fn hint(self, hint: &'a str) -> Self {
        Self { hint: Some(hint), ..self }
    }

    pub fn placeholder(self, placeholder: &'a str) -> Self {
        Self { placeholder: Some(placeholder), ..self }
    }

    pub fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    pub(super) fn autocomplete(self, autocomplete: &'a str) -> Self {
        Self { autocomplete, ..self }
    }

    fn new(control: Control, name: &'a str, label: &str, value: &'a str) -> Self {
        Self {
            control,
            name,
            label: text(label),
            value,
            hint: None,
            placeholder: None,
            autocomplete: "off",
            is_required: false,
        }
    }
}

impl Render for Field<'_> {
    fn render(&self) -> Markup {
        let Self { name, value, placeholder, is_required, .. } = *self;
        let id = format!("field-{name}");
        let hint_id = &self.hint.map(|_| format!("hint-{name}"));
        html! {
            div.field {
                label for=(id) { (self.label) }
                @match &self.control {
                    Control::Input { kind } => {
                        input id=(id) name=(name) aria-describedby=[hint_id] type=(kind) value=(value)
                            placeholder=[placeholder] required[is_required] step=[(*kind == "number").then_some("any")]
                            autocomplete=(self.autocomplete) autocapitalize="off" spellcheck="false";
                    }
                    Control::Checkbox { is_checked } => {
                        input id=(id) name=(name) aria-describedby=[hint_id] type="checkbox" checked[*is_checked];
                    }
                    Control::Select { options } => {
                        select id=(id) name=(name) aria-describedby=[hint_id] { (options) }
                    }
                    Control::Area => {
                        // The HTML parser drops the first line feed, which must not be one of the value.
                        textarea id=(id) name=(name) aria-describedby=[hint_id] rows="4" placeholder=[placeholder]
                            required[is_required] autocapitalize="off" spellcheck="false" { "\n" (value) }
                    }
                }
                @if let Some(hint) = self.hint { p.hint id=[hint_id] { (message(hint)) } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_leave_its_field() {
        let value = "\n\"></textarea><x>";
        let select = Field::select("a", "A", value, &[(value, value)]);
        for field in [Field::text("a", "A", value), Field::area("a", "A", value), select] {
            let html = field.render().0;
            assert!(
                html.contains("\n&quot;&gt;&lt;/textarea&gt;&lt;x&gt;") && !html.contains("<x>"),
                "{html}"
            );
        }
    }
}
