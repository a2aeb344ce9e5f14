//! Tests the defaults of Amazon MSK, and the ways in which Terraform gives a cluster its zones.

use super::{assert_doubts, assert_open, assert_refused, assert_warns, plan_of, planned, rows};
use crate::groups::Flags;
use crate::settings::Key;

const STANDARD: &str = "\"kafka.m5.large\"";
const EXPRESS: &str = "\"express.m7g.xlarge\"";

/// Six brokers fit two zones as well as three.
fn cluster(instance_type: &str, subnets: &str, more: &str) -> String {
    format!(
        "resource \"aws_msk_cluster\" \"k\" {{\n{more}\nkafka_version = \"3.9.x\"\n\
         number_of_broker_nodes = 6\nbroker_node_group_info {{\n\
         instance_type = {instance_type}\nclient_subnets = {subnets}\n}}\n}}\n"
    )
}

#[test]
fn only_standard_brokers_without_tiered_storage_elect_uncleanly() {
    for (instance_type, more, expected) in [
        (STANDARD, "", "3 2 all true 0 none"),
        (STANDARD, "storage_mode = \"LOCAL\"", "3 2 all true 0 none"),
        (STANDARD, "storage_mode = \"TIERED\"", "3 2 all false 0 none"),
        (EXPRESS, "", "3 2 all false 0 none"),
    ] {
        let plan = plan_of(&cluster(instance_type, "[a.id, b.id, c.id]", more));
        assert_eq!(rows(&plan), [expected], "{instance_type} {more}");
        assert!(!plan.groups[0].assumed.contains(&Key::Unclean));
        assert_warns(&plan, &[]);
    }

    let unknown = plan_of(&cluster("var.size", "[a.id, b.id, c.id]", ""));
    assert_eq!(unknown.groups[0].unknown, [Key::Unclean].into());
}

#[test]
fn express_brokers_have_three_zones_and_ignore_a_topics_own_values() {
    let topic = "resource \"kafka_topic\" \"t\" {\nname = \"t\"\nreplication_factor = 2\n\
                 config = { \"min.insync.replicas\" = 2 }\n}";

    let express = plan_of(&(cluster(EXPRESS, "var.subnets", "") + topic));
    assert_eq!(rows(&express), ["t 3 2 all false 0 none"]);
    assert_warns(&express, &["line 12 is ignored; replication.factor follows"]);

    let standard = plan_of(&(cluster(STANDARD, "[a.id, b.id, c.id]", "") + topic));
    assert_eq!(rows(&standard), ["t 2 2 all true 0 none"]);
}

#[test]
fn the_subnets_are_counted_although_their_ids_are_not_known() {
    // Each definition makes one subnet for each of `var.names`. With three zones MSK's defaults are
    // 3 replicas and min ISR 2, and with two zones they are 2 and 1.
    let vpc = "module \"net\" {\nsource = \"terraform-aws-modules/vpc/aws\"\nprivate_subnets =";
    let by_zone = format!("{vpc} [for n, zone in local.some : cidrsubnet(\"x\", 8, n)]\n}}");
    let by_list = format!("{vpc} var.names\n}}");
    let counted = "resource \"aws_subnet\" \"s\" { count = length(var.names) }";
    let each = "resource \"aws_subnet\" \"s\" { for_each = toset(var.names) }";
    let each_unknown = "resource \"aws_subnet\" \"s\" { for_each = toset(local.some) }";

    for (subnets, definition) in [
        ("var.names", ""),
        ("toset(var.names)", ""),
        ("module.net.private_subnets", by_list.as_str()),
        ("module.net.private_subnets", by_zone.as_str()),
        ("aws_subnet.s[*].id", counted),
        ("aws_subnet.s.*.id", counted),
        ("[for subnet in aws_subnet.s : subnet.id]", each),
        ("values(aws_subnet.s)[*].id", each),
        ("values(aws_subnet.s)[*].id", each_unknown),
        ("data.aws_subnet.s[*].id", "data \"aws_subnet\" \"s\" { count = length(var.names) }"),
        ("slice(data.aws_subnets.all.ids, 0, length(var.names))", ""),
    ] {
        for (names, expected) in [("\"a\", \"b\", \"c\"", "3 2"), ("\"a\", \"b\"", "2 1")] {
            let plan = plan_of(&format!(
                "variable \"names\" {{ default = [{names}] }}\n\
                 locals {{ some = slice(data.zones.all.names, 0, length(var.names)) }}\n\
                 {definition}\n{}",
                cluster(STANDARD, subnets, "")
            ));
            assert_eq!(rows(&plan), [format!("{expected} all true 0 none")], "{subnets}");
            assert_doubts(&plan, &[]);
        }
    }
}

#[test]
fn zones_that_cannot_be_read_leave_the_defaults_open() {
    let own_module = "module \"net\" {\nsource = \"./net\"\nprivate_subnets = [1, 2, 3]\n}\n";
    for (subnets, definition) in [
        ("var.subnets", ""),
        ("data.aws_subnets.all.ids", ""),
        ("module.net.private_subnets", own_module),
    ] {
        let text = cluster(STANDARD, subnets, "") + definition;
        assert_eq!(plan_of(&text).groups[0].unknown, [Key::Replicas, Key::MinIsr].into());
        assert_open(&text, "line 7: the client_subnets cannot");

        // Nothing is open if flags give both defaults, or if nine brokers imply three zones.
        let values = [(Key::Replicas, "3"), (Key::MinIsr, "2")].into();
        let given = planned(&[&text], &Flags { values, ..Flags::default() }).unwrap();
        assert!(given.groups[0].unknown.is_empty());
        assert!(plan_of(&text.replace("= 6", "= 9")).groups[0].unknown.is_empty());
    }
}

#[test]
fn a_cluster_that_is_switched_off_names_its_switch() {
    let variable = "variable \"on\" { default = false }\nlocals { wanted = var.on }\n";
    for (switch, why) in [
        ("count = var.on ? 1 : 0", "its count is 0, because of var.on = false; name the .tfvars"),
        ("count = local.wanted ? 1 : 0", "its count is 0, because of var.on = false"),
        ("for_each = var.on ? { a = 1 } : {}", "its for_each is empty, because of var.on = false"),
    ] {
        let text = variable.to_owned() + &cluster(EXPRESS, "[]", switch);
        assert_refused(&text, &format!("line 4: this aws_msk_cluster is switched off: {why}"));
        assert_eq!(rows(&plan_of(&text.replace("false", "true"))), ["3 2 all false 0 none"]);

        let topic = "resource \"kafka_topic\" \"t\" { replication_factor = 3 }";
        assert_open(&(text.clone() + topic), "is switched off");
        assert_doubts(&plan_of(&(text + &cluster(EXPRESS, "[]", ""))), &[]);
    }
    assert_refused(&cluster(EXPRESS, "[]", "count = 0"), "its count is 0; change that");
}

#[test]
fn a_serverless_cluster_is_refused_unless_it_is_described() {
    let serverless = "resource \"aws_msk_serverless_cluster\" \"k\" {\n}";
    assert_refused(serverless, "AWS sets the replication of a serverless cluster");

    let described = "Topic: a Partition: 0 Leader: 1 Replicas: 1,2,3 Isr: 1,2,3";
    let plan = planned(&[serverless, described], &Flags::default()).unwrap();
    assert_eq!(rows(&plan), ["a 3 2 all false 1 none"]);
}
