import Primitives

/// The oracle of the attack tests. It applies what the clients meant to a dictionary, and leaves out the excluded events.
///
/// A client edits the content that it finds, so a write that builds on a forgery, or that follows a forged merge, gives
/// the cluster another record than the model has.
struct AttackModel {
    struct Name: Hashable, Comparable, CustomStringConvertible {
        var keyspace: String
        var key: String

        var description: String { "\(keyspace):\(key)" }
        /// nil for another record than a Patient.
        var patient: String? { key.hasPrefix("Patient/") ? String(key.dropFirst(8)) : nil }

        func with(patient: String) -> Name { Name(keyspace: keyspace, key: "Patient/\(patient)") }
        static func < (a: Name, b: Name) -> Bool { (a.keyspace, a.key) < (b.keyspace, b.key) }
    }

    struct Content: Equatable {
        var notes: [String] = []
        /// Of an allergy.
        var patient: String?
        /// Of a merged Patient.
        var survivor: String?
        var born: String?
    }

    enum Edit: Equatable {
        case append(String)
        case replace(String)
        /// nil undoes a merge.
        case link(String?)
        case born(String)
        case delete, expunge
        case set(Content?)
    }

    struct Change {
        var name: Name
        var edit: Edit
        /// The patient whom the client meant, and the survivors to whom the services then sent the write.
        var route: [String] = []

        /// The record that the cluster wrote.
        var target: Name { name.patient == nil ? name : route.last.map(name.with) ?? name }
    }

    /// One transaction.
    struct Event {
        var actor: String
        var time: UTCTime
        var changes: [Change]
        var isForged: Bool = false
        /// By the plan that is being checked, or by an earlier one.
        var isExcluded: Bool = false
        /// How an operator names it.
        var commit: (group: String, revision: Int64)?
    }

    typealias Records = [Name: Content]

    var start: Records = [:]
    var events: [Event] = []

    var expected: Records {
        var records: Records = start
        for event in events where !event.isExcluded {
            for change in event.changes { Self.apply(change, to: &records) }
        }
        return records
    }

    static func apply(_ change: Change, to records: inout Records) {
        var (name, patient): (Name, String?) = (change.name, change.route.first)
        for (source, survivor) in zip(change.route, change.route.dropFirst()) {
            guard records[name.with(patient: source)]?.survivor == survivor else { break }
            patient = survivor
        }
        if name.patient != nil, let reached = patient.take() { name = name.with(patient: reached) }
        let blank = Content(patient: patient)
        switch change.edit {
        case .append(let note): records[name, default: blank].notes.append(note)
        case .replace(let note): records[name, default: blank].notes = [note]
        case .link(let survivor): records[name, default: blank].survivor = survivor
        case .born(let date): records[name, default: blank].born = date
        case .delete, .expunge: records[name] = nil
        case .set(let content): records[name] = content
        }
    }

    /// The honest changes after a time that went through a merge which an honest user undid later.
    func changesInUndoneMerges(after clean: UTCTime) -> [Change] {
        var (open, found): ([String: [Change]], [Change]) = ([:], [])
        for event in events {
            for change in event.changes {
                if event.time > clean, !event.isExcluded {
                    for source in change.route.dropLast() {
                        open[source, default: []].append(change)
                    }
                }
                guard let patient = change.name.patient else { continue }
                switch change.edit {
                case .append, .replace, .born: break
                case .link(nil) where !event.isExcluded:
                    found += open.removeValue(forKey: patient) ?? []
                default: open[patient] = nil
                }
            }
        }
        return found
    }
}
