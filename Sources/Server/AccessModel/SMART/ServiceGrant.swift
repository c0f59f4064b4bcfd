/// A caller's access to the NHS's APIs (docs/reference/nhs-access.md). It gives no scope at
/// `/fhir`. A token carries it as scopes, and a user as roles of the same names.
package struct ServiceGrant: Hashable, Sendable {
    /// The access modes of the Personal Demographics Service.
    package enum DemographicsMode: String, Sendable {
        case worker, application, patient
        /// Allows only subscriptions to change events.
        case subscriber
    }

    package static let demographicsSubscriber = "spine/pds.subscriber"

    /// The right to act for one organisation at one of the record locator's APIs.
    package struct Locator: Hashable, Sendable {
        package enum Side: String, Sendable { case producer, consumer }

        package var side: Side
        /// An ODS code.
        package var organisation: String
        /// The codes of the pointer types that it covers; nil for all.
        package var types: Set<String>?
    }

    /// A role at the Electronic Prescription Service. The values are ODS codes.
    package enum PrescriptionRole: Hashable, Sendable {
        case prescriber(String)
        case dispenser(String)
        case tracker
    }

    /// A role at the Summary Care Record.
    package enum SummaryRole: String, Sendable {
        case reader, writer, application
    }

    /// A right to override rules of the record policy (docs/reference/record-policy.md).
    package enum RecordRight: String, Sendable, CaseIterable {
        case restricted = "spine/restricted"
        case emergency = "spine/emergency"
        case override = "spine/override"
    }

    private struct Parts: Hashable {
        var rights: Set<RecordRight> = []
        var summaries: Set<SummaryRole> = []
        var prescriptions: Set<PrescriptionRole> = []
        var demographics: Set<DemographicsMode> = []
        var locators: Set<Locator> = []
    }

    /// A request copies its grant many times, so the sets share one reference.
    private enum Storage: Hashable {
        case empty
        indirect case holding(Parts)
    }

    private let storage: Storage

    package var rights: Set<RecordRight> { part { $0.rights } }
    package var summaries: Set<SummaryRole> { part { $0.summaries } }
    package var prescriptions: Set<PrescriptionRole> { part { $0.prescriptions } }
    package var demographics: Set<DemographicsMode> { part { $0.demographics } }
    package var locators: Set<Locator> { part { $0.locators } }

    package var isEmpty: Bool { storage == .empty }

    /// Other names, and malformed ones, grant nothing.
    package init(names: some Sequence<String>) {
        var parts = Parts()
        for name in names {
            if let mode = Self.suffix(of: name, after: "spine/pds.").flatMap(DemographicsMode.init)
            {
                parts.demographics.insert(mode)
            } else if let locator = Self.suffix(of: name, after: "spine/nrl.").flatMap(Self.locator)
            {
                parts.locators.insert(locator)
            } else if let role = Self.suffix(of: name, after: "spine/eps.").flatMap(Self.role) {
                parts.prescriptions.insert(role)
            } else if let role = Self.suffix(of: name, after: "spine/scr.").flatMap(
                SummaryRole.init)
            {
                parts.summaries.insert(role)
            } else if let right = RecordRight(rawValue: name) {
                parts.rights.insert(right)
            }
        }
        storage = parts == Parts() ? .empty : .holding(parts)
    }

    package init() { storage = .empty }

    @inline(__always)
    private func part<Element>(_ select: (Parts) -> Set<Element>) -> Set<Element> {
        guard case .holding(let parts) = storage else { return [] }
        return select(parts)
    }

    /// Whether the text has the form of an ODS code: 3 to 10 capitals and digits.
    package static func isOrganisation(_ text: some StringProtocol) -> Bool {
        (3...10).contains(text.utf8.count) && text.utf8.allSatisfy(isCapitalOrDigit)
    }

    /// Parses `prescriber:A83008`, `dispenser:FA565` or `tracker`.
    private static func role(_ text: String) -> PrescriptionRole? {
        if let code = suffix(of: text, after: "prescriber:"), isOrganisation(code) {
            return .prescriber(code)
        }
        if let code = suffix(of: text, after: "dispenser:"), isOrganisation(code) {
            return .dispenser(code)
        }
        return text == "tracker" ? .tracker : nil
    }

    /// Parses `producer:Y05868` or `consumer:Y05868?type=736253002,736373009`.
    private static func locator(_ text: String) -> Locator? {
        let name = text.prefix { $0 != "?" }
        let parts = name.split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count == 2, let side = Locator.Side(rawValue: String(parts[0])),
            isOrganisation(parts[1])
        else { return nil }
        var locator = Locator(side: side, organisation: String(parts[1]))
        guard name.endIndex < text.endIndex else { return locator }
        guard let list = suffix(of: String(text[name.endIndex...]), after: "?type=") else {
            return nil
        }
        let types = list.split(separator: ",", omittingEmptySubsequences: false)
        guard types.allSatisfy({ !$0.isEmpty && $0.utf8.allSatisfy(isCapitalOrDigit) }) else {
            return nil
        }
        locator.types = Set(types.map(String.init))
        return locator
    }

    private static func suffix(of text: String, after prefix: String) -> String? {
        text.utf8.starts(with: prefix.utf8)
            ? String(decoding: text.utf8.dropFirst(prefix.utf8.count), as: UTF8.self) : nil
    }

    private static func isCapitalOrDigit(_ byte: UInt8) -> Bool {
        (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte)
            || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
    }
}
