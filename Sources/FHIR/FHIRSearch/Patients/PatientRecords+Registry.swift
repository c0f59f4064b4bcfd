import FHIRCore
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// How a base stands to the registry of patients.
package protocol RegistryLink: AnyObject, Sendable {
    /// False if the base says that its patients are not the registry's.
    func isFollowed(in view: SearchView) throws -> Bool
    /// The URLs under which the registry serves its Patients, without the base's own.
    ///
    /// - Parameter base: empty if its URL is not known.
    func patientURLs(beside base: String) -> [String]
}

/// The references that name the registry's Patient, of which the base need not have a copy: its URL, and `Patient/NUMBER`.
extension PatientRecords {
    /// Whether the registry is in another base, and says who this one's patients are. It may cost a read, so call it
    /// only for an NHS number.
    package func followsRegistry() throws -> Bool {
        guard view.registry != nil else { return false }
        if let isFollowing { return isFollowing }
        let found: Bool = try view.registryLink?.isFollowed(in: view) ?? true
        isFollowing = found
        return found
    }

    /// Whether the base is the registry's own, or follows it.
    func hasRegisteredPatients() throws -> Bool { try view.registry == nil || followsRegistry() }

    /// In the registry's own base: the deleted Patients with another id that still hold the NHS number.
    func deletedLocalPatients(holding number: String) throws -> Set<String> {
        guard view.registry == nil, NHSNumber.isValid(number) else { return [] }
        let deleted: [String] = try formerClaimants(of: number).filter { try patient($0) == nil }
        return try deleted.isEmpty ? [] : holders(of: number).intersection(deleted)
    }

    /// Whether `Patient/ID` names the registry's Patient, because the id is an NHS number and no Patient here has that id.
    package func isBareNumber(_ id: String) throws -> Bool {
        try NHSNumber.isValid(id) && followsRegistry() && patient(id) == nil
    }

    /// Whether no Patient here holds the NHS number, so that the number stands for the registry's Patient.
    func lacksCopy(ofNumber number: String) throws -> Bool {
        try isBareNumber(number) && holders(of: number).contains(number)
    }

    /// Whether the number alone names the patient: the base has no copy, or is the registry's and has only the identity
    /// record of a deleted Patient.
    func standsAlone(_ number: String) throws -> Bool {
        guard view.registry == nil else { return try lacksCopy(ofNumber: number) }
        return try NHSNumber.isValid(number) && patient(number) == nil
            && identity(ofPatient: number)?.isInvalidated == false
            && holders(of: number).contains(number)
    }

    /// The NHS number in a URL of the registry's Patient.
    func number(inURL url: String) -> String? {
        registryURLs.path(of: url).flatMap { NHSNumber.isValid($0) ? $0 : nil }
    }

    /// The NHS number of a Reference that has no local target.
    func number(ofReference element: JSONValue) -> String? {
        if let number = PatientMentions.number(ofReference: element) { return number }
        guard let text = element["reference"]?.string,
            case .absolute(let root, "Patient", let id, _) = ReferenceTarget(text)
        else { return nil }
        return number(inURL: "\(root)Patient/\(id)")
    }

    /// The Patients here that stand for an NHS number. Without one of that number, the person's other numbers count.
    func copies(ofNumber number: String) throws -> Set<String> {
        try lacksCopy(ofNumber: number) ? linked(to: number) : holders(of: number)
    }

    /// The NHS numbers that the registry has merged with a Patient's, and for which `copies` may therefore give it.
    func mergedNumbers(of id: String) throws -> Set<String> {
        guard view.registry != nil else { return [] }
        let own: Set<String> = try claimedNumbers(of: id)
        return Set(try own.flatMap { try identity(ofNumber: $0)?.numbers ?? [] }).subtracting(own)
    }

    /// The terms with which a reference may name one of the NHS numbers.
    ///
    /// - Parameters:
    ///   - literals: those of them that may also be a local Patient's id.
    ///   - isOwnOnly: they need to hold only in the view's own partition.
    func filters(
        naming numbers: some Collection<String>, literals: some Sequence<String>,
        _ parser: ValueParser, isOwnOnly: Bool = false
    ) throws -> [TermFilter] {
        guard !numbers.isEmpty else { return [] }
        let hasURLs: Bool = try !(isOwnOnly || view.traits.isAllLocal) || hasURLs(parser)
        var tests: [ValueTest] = numbers.map {
            parser.token(system: NHSNumber.system, code: $0, ofReference: true)
        }
        for number in numbers where hasURLs && NHSNumber.isValid(number) {
            tests += registryURLs.map { parser.url("\($0)/\(number)", version: nil) }
        }
        for number in literals {
            let target = LocalReference(type: "Patient", id: number)
            tests.append(hasURLs ? parser.local(target) : parser.relative(target))
        }
        return tests.flatMap { $0.inexact.filters ?? [] }
    }

    /// Makes a search by an element that may be hidden ask the registry, whatever it matches. Otherwise only a right guess of
    /// a restricted person's address would fail while the registry is unavailable.
    ///
    /// - Parameter rest: of a chain, which may lead to a contained person.
    func requireRegistry(for parameter: Parameter, under screen: Screen, rest: Substring) throws {
        guard screen.redacts else { return }
        let isChain: Bool = !rest.isEmpty && rest != ".identifier"
        guard
            try screen.mayHide(parameter) && mayHaveNumbered(parameter.type)
                || screen.withholdsRecords(of: parameter.type)
                || isChain
                    && view.ownReader?.postings(in: .exact(Term.make(parameter.id, .embedded)))
                        .next() != nil
        else { return }
        _ = try identity(ofNumber: Self.probedNumber)
    }

    /// In the registry's base: makes that probe need every partition, since a match could need any.
    package func completeProbe(among numbers: [String]) throws {
        guard let layout = view.partitions?.layout, numbers.contains(Self.probedNumber) else {
            return
        }
        for number in layout.all { _ = try view.ask(number, .record(IdentityRecord.markerKey)) }
    }

    /// It is valid, and in the range for tests.
    package static let probedNumber: String = "9999999999"
    /// Of the Patients whose ids start with a digit.
    private static let sampledIDsMax: Int = 64

    /// Whether the view's own partition may have a person of the type who is, or is related to, a registered patient.
    private func mayHaveNumbered(_ type: String) throws -> Bool {
        guard let reader = view.presentReader?.latest else { return true }
        if type != "Patient", Filing.personTypes.contains(type) {
            return try !reader.keys(in: .prefix(Bytes("\(type)/".utf8)), limit: 1).isEmpty
        }
        let any: IndexTerm = RecordTerms.nhsNumber("")
        let clause = RecordQuery.Clause(anyOf: [
            TermMatch(name: any.name, values: .prefix(any.value))
        ])
        guard try reader.query(RecordQuery(clauses: [clause], limit: 1)).records.isEmpty else {
            return true
        }
        let digits = KeyRange(key: SearchView.patientKey("0"), rangeEnd: SearchView.patientKey(":"))
        return try reader.keys(in: digits, limit: Self.sampledIDsMax).contains {
            NHSNumber.isValid(ResourceKey($0)?.id ?? "")
        }
    }

    /// False if no indexed resource has a term of `filters(naming:)` for the parameter, whatever the numbers are.
    func mayNameByNumber(_ parser: ValueParser) throws -> Bool {
        // The lookup of a Patient also notices a review.
        guard view.hasPlainIndex, view.settledMarker == nil, try !followsRegistry(),
            try !hasURLs(parser)
        else { return true }
        return try view.reader.postings(in: .prefix(Term.make(parser.id, .identifier))).next()
            != nil
    }

    /// Most parameters have no absolute reference, and one seek then saves several for each patient.
    private func hasURLs(_ parser: ValueParser) throws -> Bool {
        if let known = hasURLsByParameter[parser.id] { return known }
        let found: Bool =
            try view.ownReader?.postings(in: .prefix(Term.make(parser.id, .url))).next() != nil
        hasURLsByParameter[parser.id] = found
        return found
    }
}
