import JSON

extension Summary {
    /// The response to a read of a merged patient. Viewers show one Composition, so it gets the sections of the other
    /// summaries too, and their entries are added. Nothing is reconciled.
    package func searchset(including others: [Summary]) -> JSONValue {
        var entries = bundle.items("entry")
        guard !others.isEmpty,
            let index = entries.firstIndex(where: { Self.type(of: $0) == "Composition" }),
            var composition = entries[index]["resource"]
        else { return searchset }
        for other in others {
            let subject = composition["subject"]?["reference"]?.string ?? ""
            for entry in other.entries(beside: entries, subject: subject) {
                guard Self.type(of: entry) == "Composition", let added = entry["resource"] else {
                    entries.append(entry)
                    continue
                }
                composition =
                    composition
                    .with(
                        "section",
                        items: [other.notice(of: added)] + composition.items("section")
                            + other.sections(of: added)
                    )
                    .with(
                        "contained",
                        items: composition.items("contained") + added.items("contained"))
            }
        }
        entries[index] = entries[index].with("resource", composition)
        return searchset.with("entry", items: entries).with("total", .number("\(entries.count)"))
    }

    private static func type(of entry: JSONValue) -> String {
        entry["resource"]?["resourceType"]?.string ?? ""
    }

    /// The references that lead to an entry.
    private static func names(of entry: JSONValue) -> [String] {
        let relative: String? = entry["resource"]?["id"]?.string.map { "\(type(of: entry))/\($0)" }
        return [relative, entry["fullUrl"]?.string].compactMap(\.self)
    }

    /// Its entries without the Patient. One whose id or URL is taken gets a new id.
    private func entries(beside present: [JSONValue], subject: String) -> [JSONValue] {
        let taken = Set(present.flatMap(Self.names))
        var renamed: [String: String] = [:]
        var kept: [JSONValue] = []
        for (index, entry) in bundle.items("entry").enumerated() {
            let (type, names) = (Self.type(of: entry), Self.names(of: entry))
            if type == "Patient" {
                for name in names { renamed[name] = subject }
            } else if taken.isDisjoint(with: names) {
                kept.append(entry)
            } else {
                let id = "\(nhsNumber)-\(index)"
                for name in names { renamed[name] = "\(type)/\(id)" }
                kept.append(
                    entry.with("fullUrl", nil).with("resource", entry["resource"]?.withID(id)))
            }
        }
        func relinked(_ json: JSONValue) -> JSONValue {
            if let items = json.array { return .array(items.map(relinked)) }
            guard let members = json.object?.members else { return json }
            var object = JSONObject(members.map { JSONObject.Member($0.name, relinked($0.value)) })
            if let new = json["reference"]?.string.flatMap({ renamed[$0] }) {
                object["reference"] = .string(new)
            }
            return .object(object)
        }
        return kept.map(relinked)
    }

    private func sections(of composition: JSONValue) -> [JSONValue] {
        let narrative: [JSONValue] = composition["text"].map { [["text": $0]] } ?? []
        return (narrative + composition.items("section")).map {
            $0.with(
                "title", .string("\($0["title"]?.string ?? "Summary") (merged record \(nhsNumber))")
            )
        }
    }

    /// The number, the UUID and the date have been checked, so they need no escaping.
    private func notice(of composition: JSONValue) -> JSONValue {
        let text =
            "This patient has another summary, \(id) of \(composition["date"]?.string ?? ""), under the NHS number \(nhsNumber). Its sections are at the end. Check both for allergies and medication."
        let div = "<div xmlns=\"http://www.w3.org/1999/xhtml\"><p>\(text)</p></div>"
        return ["title": "Merged record", "text": ["status": "generated", "div": .string(div)]]
    }
}
