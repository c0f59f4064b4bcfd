/// The state of some patients, and who may see their data. It shares no code with the record policy.
struct LifeModel {
    enum Rule: String {
        case scope, label, restriction
        case optOut = "opt-out"
        /// A Binary that nothing owns is for its author and administrators.
        case unowned
    }

    /// A word that occurs only in one kind of data of one record.
    struct Marker: Hashable {
        enum Kind: String, CaseIterable {
            case home, given, summary, labelled, pointer, dosage
            /// Allergies whose patient is `Patient/NUMBER`, an identifier, a version of the base's copy, a URL in their own
            /// base, and a URL in PDS's base.
            case allergy, numbered, versioned, absolute, external
            /// Binaries of a restricted letter, of a letter that is open until it is sealed, and of no letter.
            case letter, notice, orphan

            static let allergies: [Kind] = [.allergy, .numbered, .versioned, .absolute, .external]
        }

        static let prefix = "zq"
        let kind: Kind
        let record: Int

        /// Only letters, because PDS takes no digits in a name.
        var text: String {
            let letters = String(1_000 + record).utf8.map { $0 + 49 }
            return Self.prefix + kind.rawValue + String(decoding: letters, as: UTF8.self)
        }
    }

    enum Consent {
        case given, refused
        /// Withdrawn under another number of the patient. After an undo, either outcome is allowed.
        case withdrawn, undecided
    }

    /// Everything under one NHS number.
    struct Record {
        var number = ""
        var firstVersion = ""
        var pointer = ""
        var mergedInto: Int?
        /// Empty, `R` or `V`, which is also their order.
        var label = ""
        var consent = Consent.given
        var isDead = false
        var isInvalidated = false
        /// Its open letter has been labelled.
        var isSealed = false
        var nomination: String?
    }

    var records: [Record] = []
    var prescriptions: [Prescription] = []
    var closed: Set<String> = []
    /// More than a week has passed since the last message.
    var isOverdue = false
    private(set) var markers: [String: Marker] = [:]

    mutating func add() -> Int {
        for kind in Marker.Kind.allCases {
            let marker = Marker(kind: kind, record: records.count)
            markers[marker.text] = marker
        }
        records.append(Record())
        return records.count - 1
    }

    /// In turn, the general base has a copy of the Patient under the number, no copy, and one under an id of its own.
    func copyID(_ record: Int) -> String? {
        [records[record].number, nil, "copy\(record)"][record % 3]
    }

    var living: [Int] { records.indices.filter { survivor($0) == $0 && !isDead($0) } }
    func survivor(_ record: Int) -> Int { records[record].mergedInto.map(survivor) ?? record }
    func person(_ record: Int) -> [Int] {
        records.indices.filter { survivor($0) == survivor(record) }
    }
    func label(_ record: Int) -> String { person(record).map { records[$0].label }.max() ?? "" }
    func isDead(_ record: Int) -> Bool { records[survivor(record)].isDead }
    func has(_ consent: Consent, _ record: Int) -> Bool {
        person(record).contains { records[$0].consent == consent }
    }

    mutating func optOut(_ record: Int) {
        for each in person(record) { records[each].consent = .refused }
    }

    mutating func optIn(_ record: Int) {
        for each in person(record) where records[each].consent != .given {
            records[each].consent = each == record ? .given : .withdrawn
        }
    }

    /// Both people keep the restriction.
    mutating func unmerge(_ record: Int) {
        let kept = label(record)
        for each in [record, survivor(record)] { records[each].label = kept }
        for each in person(record) where records[each].consent == .withdrawn {
            records[each].consent = .undecided
        }
        records[record].mergedInto = nil
    }

    /// The rules against showing a marker, whatever rights the caller has.
    func rules(against marker: Marker, _ caller: LifeCaller, on channel: LifeCaller.Channel)
        -> [Rule]
    {
        let numbers = person(marker.record).map { records[$0].number }
        if caller.kind == .anonymous || caller.patient.map(numbers.contains) == false {
            return [.scope]
        }
        let label = caller.administers(on: channel) ? "" : label(marker.record)
        let isRestricted: Bool =
            switch marker.kind {
            case .home: label != ""
            case .given: label == "V"
            case .summary, .pointer, .dosage: label != "" && channel != .service
            case .allergy, .numbered, .versioned, .absolute, .external: false
            case .labelled, .letter, .notice, .orphan: false
            }
        var rules: [Rule] = isRestricted ? [.restriction] : []
        let isSealed: Bool = marker.kind == .notice && records[marker.record].isSealed
        if marker.kind == .labelled || marker.kind == .letter || isSealed, caller.isUser {
            rules.append(.label)
        }
        if marker.kind == .orphan, caller.kind != .user, !caller.administers(on: channel) {
            rules.append(.unowned)
        }
        if marker.kind == .summary, has(.refused, marker.record) { rules.append(.optOut) }
        return rules
    }

    func hides(_ marker: Marker, from caller: LifeCaller, on channel: LifeCaller.Channel) -> Bool {
        rules(against: marker, caller, on: channel).contains {
            !caller.mayOverride($0, on: channel)
        }
    }
}
