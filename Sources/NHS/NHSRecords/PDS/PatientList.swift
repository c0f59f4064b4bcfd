import FHIRSearch
import JSON

/// One of a patient's lists. PDS shows the items that its schema can hold, and names each by an id or a URL.
enum PatientList: String, CaseIterable {
    case name, address, telecom, contact, generalPractitioner, `extension`

    /// Marks a name, address or telecom that an update has replaced or removed. `_history` still finds it.
    static let formerMark = "urn:spine:pds:former"

    /// An item as PDS shows it, and its index in the stored list.
    struct Item {
        var shown: JSONValue
        var index: Int
    }

    /// The member that identifies an item.
    var key: String { self == .extension ? "url" : "id" }

    /// The `use` of the items that come first.
    var mainUse: String? { self == .name ? "usual" : self == .address ? "home" : nil }

    /// Further items are not shown.
    var countMax: Int { self == .generalPractitioner ? 1 : PatientShapes.itemsMax }

    var shape: Shape {
        switch self {
        case .name: PatientShapes.name
        case .address: PatientShapes.address
        case .telecom: PatientShapes.telecom
        case .contact: PatientShapes.contact
        case .generalPractitioner: PatientShapes.organisation
        case .extension: PatientShapes.patientExtension
        }
    }

    /// An item without an id of its own gets one from its index. An update pins the version, and stores those ids.
    func items(shownOf stored: [JSONValue]) -> [Item] {
        var items: [Item] = []
        forEachItem(shownOf: stored) { items.append(Item(shown: $0, index: $1)) }
        return items
    }

    /// Passes the same items and their indices to a closure.
    func forEachItem(shownOf stored: [JSONValue], _ body: (JSONValue, Int) -> Void) {
        let (shape, key): (Shape, String) = (shape, key)
        // Most lists have one item, which needs no array of keys.
        var (keys, count): ([JSONValue], Int) = ([], 0)
        for (index, item) in adapted(stored) {
            guard var shown = shape.pruned(item) else { continue }
            let own = shown[key]
            if own.map(keys.contains) ?? true {
                if self == .extension { continue }
                var id = "\(index + 1)"
                while stored.contains(where: { $0["id"]?.string == id }) { id = "0" + id }
                shown = shown.withID(id)
            }
            body(shown, index)
            count += 1
            if count == countMax { break }
            if stored.count > 1, let used = shown[key] { keys.append(used) }
        }
    }

    /// The items that are in use, with the FHIR elements that PDS lacks expressed in those that it has.
    /// The usual name and the home address come first, because clients take the first item for them.
    func adapted(_ stored: [JSONValue]) -> [(index: Int, item: JSONValue)] {
        let standIn: Int? =
            switch self {
            case .name: Demographics.usualName(among: stored)
            case .address where !stored.contains(where: { $0.has("use", equalTo: "home") }):
                stored.firstIndex { $0["use"] == nil }
            default: nil
            }
        let main: String? = mainUse
        var (items, others): ([(index: Int, item: JSONValue)], [(index: Int, item: JSONValue)]) = (
            [], []
        )
        items.reserveCapacity(stored.count)
        for index in stored.indices {
            guard let item = adapted(item: stored[index]) else { continue }
            if let main, !item.has("use", equalTo: main) {
                if index == standIn {
                    items.append((index, item.with("use", .string(main))))
                } else {
                    others.append((index, item))
                }
            } else {
                items.append((index, item))
            }
        }
        if !others.isEmpty { items += others }
        return items
    }

    /// nil if the item is not in use.
    private func adapted(item: JSONValue) -> JSONValue? {
        switch self {
        case .name: return item.part(Self.formerMark) == nil ? item : nil
        case .address:
            let (city, district): (JSONValue?, JSONValue?) = (item["city"], item["district"])
            if city == nil, district == nil { return item }
            return item.with(
                "line", items: item.items("line") + [city, district].compactMap { $0 })
        case .telecom: return item.has("use", equalTo: "old") ? nil : item
        case .extension: return Self.withoutConfidentialReason(item)
        case .contact, .generalPractitioner: return item
        }
    }

    /// A removal reason that the description does not list, such as joining the armed forces, is
    /// confidential. PDS shows it as "other reason".
    private static func withoutConfidentialReason(_ item: JSONValue) -> JSONValue {
        guard item["url"]?.string == PatientShapes.removal else { return item }
        let other: JSONValue = [
            "system": "https://fhir.nhs.uk/CodeSystem/PDS-RemovalReasonExitCode", "code": "ORR",
            "display": "Other Reason",
        ]
        let parts = item.items("extension").map { part -> JSONValue in
            guard part["url"] == "removalFromRegistrationCode",
                part["valueCodeableConcept"].flatMap(PatientShapes.removalReason.pruned) == nil
            else { return part }
            return part.with("valueCodeableConcept", ["coding": [other]])
        }
        return item.with("extension", items: parts)
    }

    /// The list to store once the shown items have become `updated`. Items that PDS does not show stay, and unchanged
    /// ones keep the elements that it does not show.
    func merge(_ updated: [JSONValue], into stored: [JSONValue], today: String) -> [JSONValue] {
        let before = items(shownOf: stored)
        let current = updated.map { item in
            guard let old = before.first(where: { $0.shown[key] == item[key] }),
                old.shown.isEquivalent(to: item)
            else { return item }
            return self == .extension ? stored[old.index] : stored[old.index].with("id", item["id"])
        }
        var hidden = stored.indices.filter { index in !before.contains { $0.index == index } }
            .map { stored[$0] }
        if self == .extension {
            // A repetition of a changed extension would otherwise take its place.
            hidden.removeAll { item in
                before.contains {
                    $0.shown[key] == item[key] && !updated.contains(where: $0.shown.isEquivalent)
                }
            }
        }
        var former = hidden.filter { $0.part(Self.formerMark) != nil }
        for old in before.map(\.shown) where !searchable.isEmpty {
            let new = updated.first { $0[key] == old[key] }
            if searchable.contains(where: { old[$0] != new?[$0] }) {
                former.append(Self.retired(old, today: today))
            }
        }
        return current + hidden.filter { $0.part(Self.formerMark) == nil }
            + former.suffix(PatientShapes.itemsMax)
    }

    /// The members by which a search finds a patient.
    private var searchable: [String] {
        switch self {
        case .name: ["family", "given"]
        case .address: ["postalCode"]
        case .telecom: ["value"]
        case .contact, .generalPractitioner, .extension: []
        }
    }

    private static func retired(_ item: JSONValue, today: String) -> JSONValue {
        var period = item["period"] ?? [:]
        let end = min(period["end"]?.string ?? today, today)
        period = period.with("end", .string(max(end, period["start"]?.string ?? end)))
        let mark: JSONValue = ["url": .string(formerMark), "valueBoolean": true]
        return item.with("id", nil).with("use", "old").with("period", period)
            .with("extension", items: item.items("extension") + [mark])
    }
}
