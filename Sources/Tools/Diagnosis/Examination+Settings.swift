/// The stored settings, custom search parameters, the directory, and the keyspaces that a restore has left out.
extension Examination {
    mutating func checkSettings() {
        var (used, reported) = ([String: Set<String>](), Set<String>())
        for member in facts.members {
            for sample in member.metrics.value?["spine_setting_disagrees"] ?? [] {
                let (name, value) = (sample.labels["setting"] ?? "", sample.labels["used"] ?? "")
                used[name, default: []].insert(value)
                guard sample.value > 0 else { continue }
                reported.insert(name)
                if name == "encryption" {
                    report(
                        .critical, member.name,
                        "the cluster's data was encrypted at rest, and \(member.name) stores it in clear text",
                        action:
                            "Start it with --encryption-key-file, or run `spinectl settings set encryption off`.",
                        .encryption)
                } else {
                    report(
                        name.hasSuffix("-base") ? .critical : .warning, member.name,
                        "\(member.name) uses \(name) \"\(value)\", and the cluster's setting is \"\(sample.labels["stored"] ?? "")\"",
                        action: "Restart it without --\(name), or run `spinectl settings set`.",
                        .install)
                }
            }
        }
        let risks: [String] = facts.scrapes.flatMap { $0["spine_setting_risky"] }.map {
            "\($0.labels["setting"] ?? "") \($0.labels["risk"] ?? "")"
        }
        for risk in Set(risks).sorted() {
            report(.warning, nil, risk, action: "Raise it with `spinectl settings set`.", .install)
        }
        for (name, values) in used.sorted(by: { $0.key < $1.key })
        where values.count > 1 && !reported.contains(name) {
            report(
                .warning, nil,
                "the members disagree on \(name): \(Words.list(values.sorted().map { "\"\($0)\"" }))",
                action: "Give every member the same flags.", .install)
        }
    }

    mutating func checkSearchParameters() {
        for labels in facts.scrapes.flatMap({ $0["spine_fhir_flawed_resource"] }).map(\.labels) {
            guard let keyspace = labels["keyspace"], let type = labels["type"],
                let revision = labels["revision"], let cause = labels["cause"]
            else { continue }
            let remedy: String =
                cause == "damaged"
                ? "Searches that find it fail, and the others of its type warn. Rewrite it from its source"
                : "Searches that it may match are slow. Shorten or delete it"
            report(
                .warning, nil, "the \(type) at revision \(revision) of \(keyspace) is \(cause)",
                action:
                    "\(remedy). `spinectl watch --keyspace \(keyspace) --prefix \(type)/ --rev \(revision) --count 1` prints it.",
                .integrity)
        }
        let metric = "spine_fhir_faulty_search_parameters"
        guard facts.scrapes.flatMap({ $0[metric] }).contains(where: { $0.value > 0 }) else {
            return
        }
        report(
            .warning, nil, "an active SearchParameter has a path that selects nothing",
            action:
                "Searches miss those values, and they are not kept unique. `GET $reindex` on each FHIR base names it. Correct its expression.",
            .upgrades)
    }

    mutating func checkRestoredIndexes() {
        let repaired = facts.scrapes.compactMap { $0.value("spine_fhir_repaired_index_entries") }
        if repaired.contains(where: { $0 > 0 }) {
            report(
                .critical, nil,
                "a restored search index had entries that differed from their resources",
                action:
                    "The backup was forged or damaged, and searches may have missed those resources until their repair. Find out who could write it. `GET $reindex` on each FHIR base gives the count, and `POST $reindex` clears it.",
                .recovery)
        }
        let unverified = facts.scrapes.compactMap { $0.value("spine_fhir_unverified_indexes") }
        if unverified.contains(where: { $0 > 0 }) {
            report(
                .warning, nil, "a restored search index is not yet verified",
                action:
                    "Wait: the leader compares every entry with its resource, and counts them in spine_fhir_verified_records_total. Searches work meanwhile.",
                .recovery)
        }
    }

    mutating func checkDirectory() {
        let effects = [
            "damaged": "its codes are not checked", "partial": "unknown codes are accepted",
            "outdated": "unknown and newly closed codes are accepted",
        ]
        var faults: Set<String> = []
        for sample in facts.scrapes.flatMap({ $0["spine_ods_list_state"] }) {
            guard let state = sample.labels["state"], let effect = effects[state] else { continue }
            faults.insert("\(sample.labels["list"] ?? "") is \(state), so \(effect)")
        }
        for fault in faults.sorted() {
            report(
                .warning, nil, "the directory's list \(fault)",
                action: "Run `spinectl ods import --complete` with ODS's current file.", .ods)
        }
    }

    mutating func checkNotRestored() {
        guard
            let count = facts.scrapes.compactMap({ $0.value("spine_keyspaces_not_restored") })
                .max(), count > 0
        else { return }
        report(
            .warning, nil,
            "keyspaces or shards that were not restored, and do not serve: \(Words.whole(count))",
            action: "`spinectl settings list` names them. Restore each, or open it empty.",
            .recovery)
    }
}
