import Foundation
import SNOMED
import TerminologyImport
import Testing

/// Completes an identifier with its check digit.
func sctid(_ item: Int, partition: UInt64 = 10) -> UInt64 {
    let stem = ((UInt64(item) * 10_000_000 + 9_999_999) * 100 + partition) * 10
    return (stem...stem + 9).first(where: SCTID.hasValidCheckDigit)!
}

func open(_ rows: EditionRows) throws -> Edition {
    try #require(Release(bytes: Release.build(snomed: rows).bytes).snomed)
}

/// Expects a `ReleaseError` whose text has all the parts.
func expectRefusal(
    _ parts: String..., at location: SourceLocation = #_sourceLocation, of body: () throws -> Any
) {
    let error = #expect(throws: ReleaseError.self, sourceLocation: location) { _ = try body() }
    for part in parts {
        #expect(error?.description.contains(part) != false, "\(error!)", sourceLocation: location)
    }
}

enum SharedData {
    static let root = (0..<5).reduce(URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()) {
        url, _ in url.deletingLastPathComponent()
    }.appendingPathComponent("shared/fhir/terminology").path

    static let isPresent = FileManager.default.fileExists(atPath: root)
}

/// Files by their paths, which a test changes and then imports.
struct Download {
    static let (module, drug, penicillin) = (sctid(1), sctid(2), sctid(3))
    static let concepts = "Snapshot/Terminology/sct2_Concept_UKCLSnapshot_GB1000000_20260101.txt"
    static let descriptions = "Snapshot/sct2_Description_MONOSnapshot-en_GB_20260101.txt"
    static let relationships = "Snapshot/sct2_Relationship_UKDGSnapshot_GB1000001_20260101.txt"
    static let map = "Snapshot/der2_iscRefset_ExtendedMapUKEDSnapshot_GB_20260101.txt"

    var files: [String: [UInt8]] = [:]

    subscript(path: String) -> String {
        get { String(decoding: files[path]!, as: UTF8.self) }
        set { files[path] = Array(newValue.utf8) }
    }

    /// Each row has its identifier and the columns after `moduleId`, with `|` for a tab.
    static func table(_ columns: String, _ rows: [(Any, String)]) -> String {
        let lines = rows.map { "\($0)|20260101|1|\(module)|\($1)\r\n" }
        return ("id|effectiveTime|active|moduleId|\(columns)\r\n" + lines.joined())
            .replacing("|", with: "\t")
    }

    static var rf2: Download {
        var download = Download()
        let ids = [SCTID.root, module, drug, penicillin]
        let names = ["Root", "Module", "Drug", "Pénicilline  \"V\""]
        download[concepts] = table("definitionStatusId", ids.map { ($0, "\(SCTID.primitive)") })
        download[descriptions] = table(
            "conceptId|languageCode|typeId|term|caseSignificanceId",
            ids.indices.map {
                let rest = "\(ids[$0])|en|\(SCTID.synonym)|\(names[$0])|\(SCTID.caseSensitive)"
                return (sctid($0 + 1, partition: 11), rest)
            })
        let inferred = "0|\(SCTID.isA)|900000000000011006|900000000000451002"
        download[relationships] = table(
            "sourceId|destinationId|relationshipGroup|typeId|characteristicTypeId|modifierId",
            [(1, 0), (2, 0), (3, 2)].map {
                (sctid($0, partition: 12), "\(ids[$0])|\(ids[$1])|\(inferred)")
            })
        download[map] = table(
            "refsetId|referencedComponentId|mapGroup|mapTarget|mapCategoryId",
            [("0b7f8712-97db-59c5-afce-92e956b0e1df", "\(module)|\(drug)|-2|Z88.0|")])
        return download
    }

    /// One VTM with a VMP in Schedule 2, one in Schedule 5 and one that is not controlled.
    static var dmd: Download {
        func record(_ name: String, _ fields: KeyValuePairs<String, Any>) -> String {
            "<\(name)>" + fields.map { "<\($0)>\($1)</\($0)>" }.joined() + "</\(name)>\n"
        }
        var download = Download()
        func file(_ kind: String, _ root: String, _ records: String...) {
            download["f_\(kind)_3150126.xml"] = "<\(root)>\n\(records.joined())</\(root)>"
        }
        file(
            "lookup2", "LOOKUP", "<CONTROL_DRUG_CATEGORY>",
            record("INFO", ["CD": "0002", "DESC": "Schedule 2 (CD)"]),
            record("INFO", ["CD": "0010", "DESC": "Schedule 5 (CD Inv)"]),
            "</CONTROL_DRUG_CATEGORY><SUPPLIER>",
            record("INFO", ["CD": 900_001, "DESC": "A &amp; B"]), "</SUPPLIER>")
        file("ingredient2", "INGREDIENT_SUBSTANCES", record("ING", ["ISID": 800_001, "NM": "I"]))
        file("vtm2", "VIRTUAL_THERAPEUTIC_MOIETIES", record("VTM", ["VTMID": 100_001, "NM": "T"]))
        file(
            "vmp2", "VIRTUAL_MED_PRODUCTS",
            record("VMP", ["VPID": 200_001, "VTMID": 100_001, "NM": "Weak"]),
            record(
                "VMP", ["VPID": 200_002, "VPIDPREV": 200_008, "VTMID": 100_001, "NM": "Strong"]),
            record("VMP", ["VPID": 200_003, "NM": "Plain"]),
            record("CONTROL_INFO", ["VPID": 200_001, "CATCD": "0010"]),
            record("CONTROL_INFO", ["VPID": 200_002, "CATCD": "0002"]),
            record("CONTROL_INFO", ["VPID": 200_003, "CATCD": "0000"]))
        file(
            "amp2", "ACTUAL_MEDICINAL_PRODUCTS",
            record(
                "AMP",
                [
                    "APID": 300_001, "INVALID": 1, "VPID": 200_002, "NM": "Strong",
                    "DESC": "Strong (A &amp; B)", "SUPPCD": 900_001,
                ]))
        file(
            "vmpp2", "VIRTUAL_MED_PRODUCT_PACK",
            record("VMPP", ["VPPID": 400_001, "VPID": 200_002, "NM": "Strong 28"]))
        file(
            "ampp2", "ACTUAL_MEDICINAL_PROD_PACKS",
            record("AMPP", ["APPID": 500_001, "APID": 300_001, "VPPID": 400_001, "NM": "Box"]))
        file(
            "history1", "HISTORY", record("VMP", ["IDCURRENT": 200_008, "IDPREVIOUS": 200_009]),
            record("VMP", ["IDCURRENT": 200_002, "IDPREVIOUS": 200_002]))
        return download
    }

    private func inFolder<Result>(_ body: (URL) throws -> Result) throws -> Result {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent("\(UUID())")
        defer { try? FileManager.default.removeItem(at: folder) }
        for (path, bytes) in files {
            let file = folder.appendingPathComponent(path)
            try FileManager.default.createDirectory(
                at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
            try Data(bytes).write(to: file)
        }
        return try body(folder)
    }

    func imported(progress: (TerminologyImport.Progress) -> Void = { _ in }) throws
        -> (bytes: [UInt8], notes: [String])
    {
        try inFolder { try TerminologyImport.build(paths: [$0.path], progress: progress) }
    }

    /// A download whose one file is an archive of these files, stored without compression.
    func zipped(as name: String) -> Download {
        func numbers(_ width: Int, _ values: Int...) -> [UInt8] {
            values.flatMap { value in (0..<width).map { UInt8(value >> (8 * $0) & 255) } }
        }
        var (entries, directory): ([UInt8], [UInt8]) = ([], [])
        for (path, bytes) in files.sorted(by: { $0.key > $1.key }) {
            var crc = 0xFFFF_FFFF
            for byte in bytes {
                crc ^= Int(byte)
                for _ in [0, 1, 2, 3, 4, 5, 6, 7] { crc = crc >> 1 ^ (crc & 1) * 0xEDB8_8320 }
            }
            var header = numbers(2, 10, 0, 0, 0, 33)
            header += numbers(4, crc ^ 0xFFFF_FFFF, bytes.count, bytes.count, path.utf8.count)
            directory += [[0x50, 0x4B, 1, 2, 10, 0], header, numbers(2, 0, 0, 0)].joined()
            directory += numbers(4, 0, entries.count) + path.utf8
            entries += [[0x50, 0x4B, 3, 4], header, Array(path.utf8), bytes].joined()
        }
        let end = numbers(2, 0x4B50, 0x0605, 0, 0, files.count, files.count)
        let sizes = numbers(4, directory.count, entries.count)
        return Download(files: [name: Array([entries, directory, end, sizes, [0, 0]].joined())])
    }
}
