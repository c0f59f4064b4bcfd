import FHIRDatabase
import FHIRServer
import NHSAPI
import Testing

/// The rules for headers, parameters and bodies of the NHS's APIs. Tests/Process/NHS checks a response with each error code
/// against the published descriptions.
@Suite struct NHSRuleTests {
    private func run(_ table: String, gatekeeper: TestGatekeeper? = nil) async throws {
        var settings = FHIRServerSettings()
        settings.facades = NHSFacades(isSandbox: true).all()
        settings.gatekeeper = gatekeeper
        settings.checksReferences = table == "eps"
        try await withFHIR(settings) { fhir in
            try await fhir.index()
            var rules = RuleTable(fhir)
            try await rules.run(table + ".txt")
        }
    }

    @Test(arguments: ["pds", "pds-update", "nrl", "eps", "scr"])
    func onAPlainBase(table: String) async throws { try await run(table) }

    @Test(arguments: ["pds", "pds-update", "nrl", "eps", "scr"])
    func onAPartitionedBase(table: String) async throws {
        try await TestPartitions.$count.withValue(4) { try await run(table) }
    }

    @Test func aDenialNamesTheMissingRight() async throws {
        try await run("denials", gatekeeper: TestGatekeeper())
    }
}
