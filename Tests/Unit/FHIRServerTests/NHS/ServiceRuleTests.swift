import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSAPI
import NHSRecords
import Testing

@Suite struct ServiceRuleTests {
    @Test func aBaseHasTheOwnersOfItsRecordsInTheOrderOfTheirRoles() {
        var (settings, facades) = (FHIRServerSettings(), NHSFacades(isSandbox: true))
        (facades.nrlBase, facades.scrBase, facades.epsBase) = ("fhir-a", "fhir-a", "fhir-a")
        facades.odsBase = "fhir-b"
        settings.facades = facades.all()
        func owners(in base: String) -> [String] {
            var database = settings.database
            database.mount = base
            return database.services.owners.map(\.name)
        }
        #expect(owners(in: "fhir") == ["PDS"])
        #expect(owners(in: "fhir-a") == ["EPS", "the SCR", "the NRL"])
        #expect(owners(in: "fhir-b") == [])
        #expect(settings.database.registryBase == "fhir")
        #expect(settings.database.directoryBase == "fhir-b")
    }

    @Test(arguments: [
        ("Patient", "9000000009", ["PDS"]), ("Patient", "9000000008", []),
        ("Task", "eps-1", ["EPS"]), ("Task", "1", []),
        ("DocumentReference", "scr-9000000009", ["the SCR"]), ("DocumentReference", "1", []),
        ("Consent", "scr-9000000009", ["the SCR"]), ("Consent", "1", []),
    ])
    func aServiceClaimsOnlyItsOwnKeys(type: String, id: String, owners: [String]) {
        let all = [NHSService.pds, NHSService.eps, NHSService.scr, NHSService.nrl, NHSService.ods]
        let tree = JSONObject(["resourceType": .string(type), "id": .string(id)])
        #expect(all.filter { $0.claims(type, id, tree) }.map(\.name) == owners)
    }
}
