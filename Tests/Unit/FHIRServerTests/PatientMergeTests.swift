import FHIRDatabase
import FHIRSearch
import JSON
import RecordModel
import Synchronization
import Testing

@Suite struct PatientMergeTests {
    private static func merge(_ source: String, _ target: String, _ name: String = "merge")
        -> String
    {
        "POST Patient/$\(name)?source-patient=Patient/\(source)&target-patient=Patient/\(target)"
    }

    private func withBase(
        _ partitions: Int?, _ test: @Sendable (FHIRClient, TestGatekeeper) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(storing: [], { _ in }, test)
        }
    }

    @Test(arguments: [nil, 4]) func aMergeIsCheckedAndCanBeUndone(partitions: Int?) async throws {
        try await withBase(partitions) { admin, _ in
            var rules = RuleTable(admin)
            try await rules.run("merge.txt")
        }
    }

    @Test(arguments: [nil, 4]) func concurrentMergesMakeNoCycle(partitions: Int?) async throws {
        try await withBase(partitions) { admin, _ in
            for round in 0..<8 {
                let (a, b) = ("a\(round)", "b\(round)")
                try await admin.store("Patient/\(a)\nPatient/\(b)")
                async let first = admin.run(Self.merge(a, b)).status
                async let second = admin.run(Self.merge(b, a)).status
                let statuses = try await [first, second]
                #expect(statuses.sorted() == [200, 422])
            }
        }
    }

    @Test(arguments: [nil, 4]) func aMergeStaysWithinTheResolversLimits(partitions: Int?)
        async throws
    {
        try await withBase(partitions) { admin, _ in
            func link(_ id: String, to next: String) async throws {
                try await admin.store(
                    "Patient/\(id) 'link':[{'type':'replaced-by','other':{'reference':'Patient/\(next)'}}]"
                )
            }
            let last = "c\(PatientIdentity.linksMax)"
            try await admin.store("Patient/\(last)\nPatient/a\nPatient/b\nPatient/c\nPatient/hub")
            for n in 1..<PatientIdentity.linksMax { try await link("c\(n)", to: "c\(n + 1)") }
            for n in 2..<PatientIdentity.recordsMax { try await link("s\(n)", to: "hub") }
            try await admin.expect(
                """
                200 \(Self.merge(last, "a"))
                422 \(Self.merge("a", "b"))
                200 GET Patient/c1/$everything
                200 \(Self.merge("b", "hub"))
                422 \(Self.merge("c", "hub"))
                422 PATCH Patient/c [{'op':'add','path':'/link','value':[{'type':'replaced-by','other':{'reference':'Patient/hub'}}]}]

                """)
        }
    }

    @Test func onlyAnAdministratorMergesAndBothPatientsAreAudited() async throws {
        try await withBase(nil) { admin, gatekeeper in
            try await admin.store("Patient/ada\nPatient/ben")
            gatekeeper.state.withLock { ($0.policy, $0.audits) = (.enforced, true) }
            for name in ["merge", "hapi.fhir.undo-merge"] {
                let line = Self.merge("ada", "ben", name)
                for caller in [
                    admin.ada, admin.with("user/*.cruds"), admin.with("system/*.rs"),
                    admin.with("system/Patient.ru?gender=male"),
                ] {
                    try await caller.expect("403 \(line)\n403 \(line)&preview=true")
                }
                _ = gatekeeper.takeEvents()
                try await admin.with("system/Patient.ru").expect("200 \(line)")
                let event = gatekeeper.takeEvents().first { $0.hasPrefix("write") } ?? ""
                #expect(
                    event.hasPrefix(name == "merge" ? "write $merge 200" : "write $unmerge 200"))
                #expect(event.contains("@ada @ben"))
            }
        }
    }
}
