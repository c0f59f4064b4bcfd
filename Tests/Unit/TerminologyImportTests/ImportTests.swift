import Foundation
import SNOMED
import TerminologyImport
import Testing

@Suite struct ImportTests {
    let expected: [UInt8]
    var download = Download.rf2

    init() throws { expected = try download.imported().bytes }

    @Test func aSnapshotIsRead() throws {
        var reports: [TerminologyImport.Progress] = []
        let edition = try #require(
            Release(bytes: download.imported { reports.append($0) }.bytes).snomed)
        let drug = try #require(edition.concept(id: Download.drug))
        let penicillin = try #require(edition.concept(id: Download.penicillin))
        #expect(edition.version == "http://snomed.info/sct/\(Download.module)/version/20260101")
        #expect(edition.children(of: drug) == [penicillin])
        #expect(edition.preferredTerm(of: penicillin) == "Pénicilline  \"V\"")
        let member = try #require(edition.referenceSet(id: Download.module)?.members.first)
        #expect((0..<3).map { member[$0] } == [.integer(-2), .string("Z88.0"), .component(0)])
        guard case .reading(_, let read, let all) = reports.dropLast().last else {
            throw ReleaseError("no progress")
        }
        #expect(read == all && all == download.files.values.joined().count)
        #expect(reports.last == .building)
    }

    @Test mutating func thePackagingChangesNothing() throws {
        for path in [
            "Full/sct2_Concept_Full_INT_20260101.txt", "Delta/sct2_Concept_Delta_INT_20260101.txt",
            "Snapshot/sct2_StatedRelationship_Snapshot_INT_20260101.txt", "Documentation/a.pdf",
            "__MACOSX/" + Download.concepts, "Snapshot/._sct2_Concept_Snapshot_INT_20260101.txt",
        ] { download[path] = "litter" }
        var nested = download.zipped(as: "inner.ZIP")
        nested.files.merge(Download.rf2.files) { first, _ in first }
        let result = try nested.zipped(as: "outer.zip").imported()
        #expect(result.bytes == expected)
        #expect(result.notes.count == 3)
        #expect(result.notes[0].hasSuffix("StatedRelationship_Snapshot_INT_20260101.txt"))
        #expect(result.notes[1].hasSuffix("outer.zip/inner.ZIP/Documentation/a.pdf"))
        #expect(result.notes[2].contains("2 Full and Delta files"))
    }

    @Test mutating func lineEndsAndAByteOrderMarkChangeNothing() throws {
        download[Download.concepts] = "\u{FEFF}" + download[Download.concepts] + "\r\n"
        download[Download.descriptions].replace("\r\n", with: "\n")
        download[Download.relationships].removeLast()
        #expect(try download.imported().bytes == expected)
    }

    @Test func piecesOfAnySizeGiveTheSameRelease() throws {
        var rows = EditionRows()
        for (path, bytes) in download.files {
            guard case .snapshot(let content) = RF2File(name: URL(filePath: path).lastPathComponent)
            else { throw ReleaseError(path) }
            var reader = RF2Reader(name: path, content: content)
            for start in stride(from: 0, to: bytes.count, by: 7) {
                try bytes[start...].prefix(7).withUnsafeBytes { try reader.read($0, into: &rows) }
            }
            try reader.finish(into: &rows)
        }
        #expect(try Release.build(snomed: rows).bytes == expected)
    }

    @Test(arguments: [
        ("\(Download.drug)", "2.9E+10", "line 4: conceptId is '2.9E+10'"),
        ("\(SCTID.synonym)", "900000000000013000", "line 2: typeId"),
        ("20260101", "01/01/2026", "line 2: effectiveTime"),
        ("\t1\t", "\tTRUE\t", "line 2: active"),
        ("\t", ",", "line 1: the header lacks the column id"),
        ("\tDrug", "", "line 4: the row has 8 columns"),
        ("Drug", String(repeating: "x", count: 16385), "line 4: the term is longer"),
    ])
    mutating func aFaultNamesItsFileAndLine(old: String, new: String, fault: String) {
        download[Download.descriptions].replace(old, with: new)
        expectRefusal(Download.descriptions, fault) { try download.imported() }
    }

    @Test(arguments: [String.Encoding.utf16, .utf16LittleEndian, .isoLatin1])
    mutating func anotherEncodingIsRefused(encoding: String.Encoding) throws {
        let data = try #require(download[Download.descriptions].data(using: encoding))
        download.files[Download.descriptions] = Array(data)
        expectRefusal("not UTF-8") { try download.imported() }
    }

    @Test(arguments: [Download.concepts, Download.descriptions, Download.relationships])
    func aFileThatIsCutShortIsRefused(path: String) {
        let bytes = download.files[path]!
        let lastLine = bytes.dropLast().lastIndex(of: 0x0A)! + 1
        for length in [0, 20, lastLine, lastLine + 30, bytes.count - 3] {
            var cut = download
            cut.files[path] = Array(bytes[..<length])
            expectRefusal { try cut.imported() }
        }
    }

    @Test mutating func aPackageWithoutASnapshotIsRefused() {
        download = Download(
            files: Dictionary(uniqueKeysWithValues: download.files.map { ("a/" + $0, $1) }))
        download["b/Delta/Terminology/sct2_Concept_UKDGDelta_GB1000001_20260101.txt"] = ""
        expectRefusal("b/Delta", "has no Snapshot") { try download.imported() }
        expectRefusal("holds no RF2 snapshot") { try Download(files: ["a.txt": []]).imported() }
        expectRefusal("No such file") { try TerminologyImport.build(paths: ["no-such-folder"]) }
    }

    @Test func aDamagedOrDeepArchiveIsRefused() {
        var (cut, changed) = (download.zipped(as: "a.zip"), download.zipped(as: "a.zip"))
        cut.files["a.zip"]!.removeLast(30)
        expectRefusal("cannot open", "a.zip") { try cut.imported() }
        changed.files["a.zip"]!.replace("Drug".utf8, with: "Drum".utf8)
        expectRefusal(Download.descriptions, "CRC") { try changed.imported() }
        let deep = (0..<5).reduce(Download(files: ["a": []])) { $0.zipped(as: "\($1).zip") }
        expectRefusal("archives deep") { try deep.imported() }
    }

    @Test(.enabled(if: SharedData.isPresent, "needs ../shared beside the checkout"))
    func realFilesAreRead() throws {
        let paths = ["snomed", "dmd"].map { "\(SharedData.root)/\($0)" }
        let release = try Release(bytes: TerminologyImport.build(paths: paths).bytes)
        let (snomed, dmd) = (try #require(release.snomed), try #require(release.dmd))
        #expect(snomed.version == "http://snomed.info/sct/31000003106/version/20250909")
        #expect(snomed.conceptCount == 2287 && snomed.activeConcepts.count == 2280)
        let observation = snomed.concept(alternateIdentifier: "14394-1", scheme: 30_051_010_000_102)
        #expect(observation.map(snomed.id(of:)) == 63_241_010_000_109)
        let capsule = try #require(snomed.concept(code: "329238006"))
        let values = Set(snomed.attributes(of: capsule).map(\.value))
        #expect(values.isSuperset(of: [.number("1"), .boolean(true)]))
        #expect(dmd.version == "20210826")
        #expect(dmd.children(of: try #require(dmd.concept(code: "AMP"))).count == 3)
        #expect(release.controlledDrugCategory(of: "10406411000001101") == .notControlled)
    }
}
