/// The state of one prescription. `Prescription+Transitions.swift` has the rules that change it.
public struct Prescription: Codable, Equatable, Sendable {
    public enum Status: String, CaseIterable, Sendable {
        case toBeDispensed = "to-be-dispensed"
        case withDispenser = "with-dispenser"
        case partlyDispensed = "partly-dispensed"
        case dispensed, claimed, cancelled
    }

    public struct Item: Codable, Equatable, Sendable {
        public let id: String
        public let medication: String
        public internal(set) var isCancelled = false
    }

    /// A pharmacy's report on one item.
    public enum Supply: String, Codable, Sendable {
        case dispensed, partial, owing
        case notDispensed = "not-dispensed"

        var isFinal: Bool { self == .dispensed || self == .notDispensed }
    }

    struct Dispense: Codable, Equatable, Sendable {
        let messageID: String
        let outcomes: [String: Supply]
    }

    /// Further dispense notifications are refused, which bounds the record's size.
    static let dispensesMax = 50

    public let id: String
    /// The NHS number.
    public let patient: String
    /// The ODS code of the organisation that ordered it.
    public let prescriber: String
    /// The ODS code of the pharmacy that the patient chose. Any pharmacy may release it.
    public let nominated: String?
    public internal(set) var items: [Item]
    /// The ODS code of the pharmacy that released it and has not returned it.
    public internal(set) var holder: String?
    /// The notifications that were not withdrawn, oldest first.
    var dispenses: [Dispense] = []
    var isClaimed = false

    public var status: Status {
        if items.allSatisfy(\.isCancelled) { return .cancelled }
        if isClaimed { return .claimed }
        if holder == nil { return .toBeDispensed }
        if dispenses.isEmpty { return .withDispenser }
        return items.contains(where: isOpen) ? .partlyDispensed : .dispensed
    }

    /// The latest report on an item; nil if there is none.
    public func supply(of item: Item) -> Supply? {
        dispenses.compactMap { $0.outcomes[item.id] }.last
    }

    func isOpen(_ item: Item) -> Bool { !item.isCancelled && supply(of: item)?.isFinal != true }
}
