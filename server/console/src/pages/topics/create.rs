//! Creates a topic.

use maud::html;
use quorate_client::topics;

use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    pages::topic_heading::Tab,
    params::Params,
    ui::{self, Field, Form, Page, Section},
};

pub(super) const ACTION: Action = action!(page, command, run);

async fn page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let params = &context.params;
    let name = Field::text("name", "Name", params.text("name"))
        .hint("Up to 249 letters, digits, dots, underscores and hyphens.");
    let count = |name, label| Field::number(name, label, params.text(name)).placeholder("cluster default");
    let configs = Field::area("configs", "Configs", params.text("configs"))
        .placeholder("cluster defaults")
        .hint("One key=value per line, such as cleanup.policy=compact. They can be changed later.");
    let fields = html! {
        (name.required())
        div.fields { (count("partitions", "Partitions")) (count("replication-factor", "Replication factor")) }
        (configs)
    };
    Ok(Page::new(Section::Topics, "Create topic").fixed(ui::form(&form, "Create topic", "/topics", fields)))
}

fn command(params: &Params, quorate: Command) -> String {
    let create = quorate
        .words("topic create")
        .operand(params.get("name").unwrap_or("NAME"))
        .option("--partitions", params.text("partitions"))
        .option("--replication-factor", params.text("replication-factor"));
    let configs = config_lines(params.text("configs"));
    configs.fold(create, |create, line| create.option("--config", line)).to_string()
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let params = &context.params;
    let name = params.required("name")?;
    let (partitions, replicas) = (params.number("partitions")?, params.number("replication-factor")?);
    // The protocol takes -1 for the default, and the command rejects it.
    if matches!((partitions, replicas), (Some(..=0), _) | (_, Some(..=0))) {
        return Err(Error::invalid("a topic needs at least one partition and one replica"));
    }
    let topic = topics::new_topic(name, partitions, replicas, &configs(params)?);
    topics::try_create(&mut context.cluster, topic).await?;
    Ok(Done { location: Tab::Partitions.url(name), notice: format!("Created topic '{name}'.") })
}

fn config_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty())
}

fn configs(params: &Params) -> Result<Vec<(&str, &str)>, Error> {
    let lines = config_lines(params.string("configs")?);
    lines.map(|line| topics::parse_config(line).map_err(Error::invalid)).collect()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn the_command_has_an_option_for_each_filled_field_and_config() {
        let params = Params::of(&[("name", "-t"), ("partitions", "3"), ("configs", " a=1 2\r\n\r\nb=;\r\n")]);
        let expected = "quorate topic create --partitions 3 --config 'a=1 2' --config 'b=;' -- -t";
        assert_eq!(command(&params, Command::default()), expected);
    }

    #[test]
    fn a_line_without_a_value_is_rejected() {
        let params = Params::of(&[("configs", "a=1\nb")]);
        assert_eq!(configs(&params).unwrap_err().message, "'b' is not key=value");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

        #[test]
        fn configs_are_read_as_they_were_written(pairs in vec(("[a-z.]{1,9}", "[a-c=,:*é]{0,9}"), 0..5), end in " ?(\r?\n){1,2}") {
            let lines = Vec::from_iter(pairs.iter().map(|(key, value)| format!("{key}={value}")));
            let params = Params::of(&[("configs", &lines.join(&end))]);
            let expected = Vec::from_iter(pairs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
            prop_assert_eq!(configs(&params).unwrap(), expected);
        }
    }
}
