import Foundation
import Testing

/// The FHIR layer and the server know the NHS's services only by their roles. `spined` joins them.
@Suite struct ServiceNameTests {
    private struct Exception {
        var path: String
        /// nil for the whole file.
        var text: String?
        var reason: String
    }

    private static let exceptions = [
        Exception(
            path: "Sources/Server/StoreAPI/ClusterSettings.swift",
            reason:
                "The names of the stored settings are a closed list, which the node and the backup tools check without the FHIR layer"
        ),
        Exception(
            path: "Sources/FHIR/FHIRSearch/Demographics/Demographics.swift",
            text: #""urn:spine:pds:former-gender""#,
            reason: "A stored extension, which a trace reads in pure code that has no settings"),
        Exception(
            path: "Sources/FHIR/FHIRServer/HTTP/HeaderNames.swift",
            text: #""NHSD-End-User-Organisation-ODS""#,
            reason: "A header that the audit log records on every route"),
    ]

    private static let targetsAndTypes = ["NHSRecords", "NHSStore", "NHSAPI", "NHSService"]
    private static let spellings: [String] = ["pds", "eps", "scr", "nrl", "ods"].flatMap {
        [$0, $0.capitalized, $0.uppercased()]
    }

    @Test func noTargetBelowSpinedNamesAService() throws {
        let folders = [
            "Sources/FHIR", "Sources/Server", "Sources/Tools/WebConsole",
            "Sources/Tools/CConsoleAssets",
        ]
        let files = try folders.flatMap {
            try Repository().files(below: $0, extensions: ["swift", "c", "h", "js", "html"])
        }
        #expect(files.count > 100)
        var unused = Set(Self.exceptions.map(\.reason))
        // The tables are generated from HL7's definitions, and `AccessModel` parses the services' scopes.
        for file in files
        where !file.path.hasPrefix("Sources/Server/AccessModel/") && !file.path.contains("/Tables/")
        {
            var text = file.text
            if let exception = Self.exceptions.first(where: { $0.path == file.path }) {
                let rest: String = exception.text.map { text.replacing($0, with: "") } ?? ""
                if Self.names(in: rest) != Self.names(in: text) { unused.remove(exception.reason) }
                text =
                    rest + "\n" + Self.targetsAndTypes.filter(text.hasBytes).joined(separator: " ")
            }
            #expect(
                Self.names(in: text) == [],
                "\(file.path): use a RecordOwner's role or ServiceRules, and put the service's code in Sources/NHS"
            )
        }
        #expect(unused == [], "remove the exceptions that are no longer needed")
    }

    @Test func theFHIRLayerHasNoneOfTheServicesVocabulary() throws {
        let files = try Repository().files(below: "Sources/FHIR", extensions: ["swift"])
        #expect(files.count > 100)
        for file in files where !file.path.contains("/Tables/") {
            var text: String = file.text
            // A hold's stored reasons are a closed list, since an unknown one must count as an erasure.
            if file.path.hasSuffix("/RecoveryHold.swift") {
                let reasons: String = "case release, dispense, claim, cancellation"
                #expect(text.contains(reasons), "remove the exception")
                text = text.replacing(reasons, with: "")
            }
            #expect(
                Self.vocabulary(in: text) == [],
                "\(file.path): put it in Sources/NHS, behind ServiceTerms, PartitionWork or ServiceRules"
            )
        }
    }

    /// With other terms, a restore or a first load would build another index than the server.
    @Test func thereIsOneSetOfTheServicesTerms() throws {
        let makers = try Repository().files(below: "Sources", extensions: ["swift"]).filter {
            $0.text.hasBytes("ServiceTerms(") || $0.text.hasBytes("(patientExtension:")
        }
        #expect(
            makers.map(\.path).sorted() == [
                "Sources/FHIR/FHIRSearch/ServiceTerms.swift",
                "Sources/NHS/NHSRecords/NHSService.swift",
            ])
    }

    @Test(arguments: [
        ("struct PharmacyQueue {}", false),
        ("/// The pharmacies' lists.", false),
        (#"let key = "$nominations/""#, false),
        ("var isNominated: Bool", false),
        ("func finish(ofPrescription: Task)", false),
        ("let role = PRESCRIBER", false),
        ("case dispensing", false),
        ("let uncollectedSeconds = 1", false),
        (#"view.find("MedicationDispense", "prescriptions")"#, false),
        (#"["MedicationDispense", "VisionPrescription", "prescriber", "prescription"]"#, true),
        ("let denominator = commonDenominator", true),
    ])
    func vocabularyRule(text: String, allowed: Bool) {
        #expect(Self.vocabulary(in: text).isEmpty == allowed)
    }

    /// The stems that stand in code, literals or comments, in any case.
    private static func vocabulary(in text: String) -> [String] {
        func has(_ stem: String, _ text: String) -> Bool {
            let forms: [String] = [stem, stem.capitalized, stem.uppercased()]
            return forms.contains(where: text.hasBytes)
        }
        let stems: [String] = ["pharmac", "prescri", "dispens", "nominat", "uncollected"]
        // HL7's names of resources and search parameters, a word of arithmetic, and a dialect of ECL.
        let others: [String] = [
            "MedicationDispense", "VisionPrescription", "MedicinalProductPharmaceutical",
            #""prescriber""#, #""prescription""#, #""intended-dispenser""#, "enominator",
            "nhs-pharmacy",
        ]
        return stems.filter { stem in
            has(stem, text) && has(stem, others.reduce(text) { $0.replacing($1, with: "") })
        }
    }

    @Test(arguments: [
        ("import NHSRecords", false),
        ("package import struct NHSAPI.EPSSettings", false),
        ("let service: NHSService", false),
        ("if service == .pds {", false),
        ("var canHoldPDS: Bool", false),
        ("let settings = EPSSettings()", false),
        ("struct NRLAPI {}", false),
        ("func readOdsList()", false),
        ("case nrlBase", false),
        (#"let prefix = "DocumentReference/scr-""#, false),
        (#"let name = "spine_ods_list_state""#, false),
        ("/// As PDS's base has it.", false),
        ("eps", false),
        ("/// The NHS number.\nNHSNumber.isValid(id)", true),
        ("let steps = methods.map(Screen.describe)", true),
        ("let screen = epsilon", true),
        ("METHODS, STEPS and SCRIPT", true),
    ])
    func nameRule(text: String, allowed: Bool) {
        #expect(Self.names(in: text).isEmpty == allowed)
    }

    /// The names that stand in code, literals or comments, as words or as parts of identifiers.
    private static func names(in text: String) -> [String] {
        // C's `strstr` does the scanning, because an unoptimised loop over characters is slow.
        text.withCString { start in
            targetsAndTypes.filter { strstr(start, $0) != nil }
                + spellings.filter { name in
                    var rest: UnsafePointer<CChar> = start
                    while let found = UnsafePointer(strstr(rest, name)) {
                        rest = found + name.utf8.count
                        if isWord(found, before: found == start ? 0 : found[-1], after: rest) {
                            return true
                        }
                    }
                    return false
                }
        }
    }

    private static func isWord(
        _ word: UnsafePointer<CChar>, before: CChar, after: UnsafePointer<CChar>
    ) -> Bool {
        func isLower(_ byte: CChar) -> Bool { 0x61...0x7A ~= byte }
        func isUpper(_ byte: CChar) -> Bool { 0x41...0x5A ~= byte }
        if isLower(after[0]) { return false }
        if isLower(word[0]) { return !isLower(before) && !isUpper(before) }
        if isLower(word[1]) { return true }
        let ends: Bool = !isUpper(after[0]) || isLower(after[1]) || strncmp(after, "API", 3) == 0
        return !isUpper(before) && ends
    }
}
