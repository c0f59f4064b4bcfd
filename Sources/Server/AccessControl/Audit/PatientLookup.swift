import AccessModel
import AuditTrail
import RecordModel
import SwiftProtobuf
import WireProtocol

/// Follows one person through the FHIR bases: from an id to NHS numbers, and from each number to every base's Patients.
struct PatientLookup {
    typealias Ask = (KeyspaceID, Spine_V1_FindPatientsRequest) async throws ->
        Spine_V1_FindPatientsResponse

    private let bases: [KeyspaceID]
    private let ask: Ask
    private var patients: Set<Spine_V1_FoundPatient> = []
    private var records: Set<String> = []
    private var failures: Set<String> = []
    private var warnings: Set<String> = []
    private var restored: UInt64 = 0
    private var silent: Set<KeyspaceID> = []

    init(bases: [KeyspaceID], ask: @escaping Ask) { (self.bases, self.ask) = (bases, ask) }

    /// - Parameter home: the base of the request's id; nil for any.
    mutating func run(_ request: Spine_V1_FindPatientsRequest, startingIn home: KeyspaceID?) async
        -> Spine_V1_FindPatientsResponse
    {
        var numbers: Set<String> = [request.nhsNumber]
        if !request.id.isEmpty {
            numbers = await self.numbers(of: request, in: home.map { [$0] } ?? bases)
        }
        var (asked, byNumber) = (Set<String>(), request)
        var isHeld = false
        while let number = numbers.subtracting(asked).min() {
            asked.insert(number)
            (byNumber.id, byNumber.nhsNumber) = ("", number)
            for base in bases {
                let found = await find(byNumber, in: base)
                if found?.patients.contains(where: \.marksUnrelatedBase) == true { continue }
                // Entries have the number itself, so some are found even if the base does not respond.
                patients.insert(.with { ($0.base, $0.id) = (base.name, number) })
                numbers.formUnion(found?.nhsNumbers ?? [])
                isHeld = isHeld || found?.patients.isEmpty != true
            }
        }
        if !asked.isEmpty, !isHeld { warnings.insert(AuditSubject.unheldWarning) }
        return .with {
            ($0.followsMerges, $0.restoredMicroseconds) = (true, restored)
            $0.patients = patients.sorted { ($0.base, $0.id) < ($1.base, $1.id) }
            ($0.nhsNumbers, $0.records) = (numbers.sorted(), records.sorted())
            ($0.failures, $0.warnings) = (failures.sorted(), warnings.sorted())
        }
    }

    /// Empty if the id may belong to different people.
    private mutating func numbers(of request: Spine_V1_FindPatientsRequest, in homes: [KeyspaceID])
        async -> Set<String>
    {
        var people: [String: Set<String>] = [:]
        for base in homes {
            guard let found = await find(request, in: base), !found.patients.isEmpty else {
                continue
            }
            people[base.name] = Set(found.nhsNumbers)
        }
        let shared: Set<String> = people.values.reduce(Set(people.values.joined())) {
            $0.intersection($1)
        }
        if people.count > 1, shared.isEmpty {
            warnings.insert(
                "the Patients with this id in \(people.keys.sorted().joined(separator: " and ")) may be different people. Give an NHS number, or the keyspace"
            )
        }
        return shared
    }

    private mutating func find(_ request: Spine_V1_FindPatientsRequest, in base: KeyspaceID) async
        -> Spine_V1_FindPatientsResponse?
    {
        guard !silent.contains(base) else { return nil }
        var one = request
        one.base = base.name
        do {
            let found = try await ask(base, one)
            restored = max(restored, found.restoredMicroseconds)
            patients.formUnion(found.patients)
            records.formUnion(found.records)
            failures.formUnion(found.failures.map { "\(base): \($0)" })
            warnings.formUnion(found.warnings.map { "\(base): \($0)" })
            return found
        } catch {
            silent.insert(base)
            failures.insert("\(base): \(EtcdError(policy: error).message)")
            return nil
        }
    }
}
