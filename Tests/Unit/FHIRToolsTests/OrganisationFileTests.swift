import JSON
import NHSRecords
import Primitives
import Testing

struct OrganisationFileTests {
    private static let row =
        "FA001,\"A, B\",Y63,QWO,1 ROAD,,,,,LS1 1AA,20100101,,A,1,P001,20100101,,0113,,,,0,,QWO,,,\r\n"

    /// Through its records, as a complete list of 1 January 1970.
    private func stored(_ file: OrganisationFile) -> OrganisationDirectory {
        let list = OrganisationList(file.kind).importing(
            file, isComplete: true, replaces: false, at: "1970-01-01T00:00:00.000Z"
        ).list
        return OrganisationDirectory(
            records: Dictionary(
                uniqueKeysWithValues: (list?.records ?? []).map { ($0.key, $0.value.serialized()) })
        )
    }

    @Test func aMutatedFileIsRefusedOrStoredWhole() {
        var (chance, accepted) = (SeededGenerator(seed: 1), 0)
        let alphabet = Bytes("\",;\t\r\n\0=E+.-0A\\é\u{FEFF}".utf8)
        for _ in 0..<500 {
            var bytes = Bytes(Self.row.utf8)
            for _ in 0..<2 {
                bytes.insert(
                    alphabet.randomElement(using: &chance) ?? 0,
                    at: Int.random(in: bytes.indices, using: &chance))
            }
            guard let file = try? OrganisationFile(String(decoding: bytes, as: UTF8.self)) else {
                continue
            }
            accepted += 1
            let again = stored(file).lists[file.kind]?.importing(
                file, isComplete: true, replaces: true, at: "")
            #expect(again?.counts.unchanged == file.organisations.count, "\(bytes)")
        }
        #expect((20..<480).contains(accepted))
    }

    /// R, pandas and SQL write these for an empty cell.
    @Test(arguments: ["NA", "NaN", "n/a", "NULL"])
    func aMarkOfAMissingValueIsAnEmptyCell(mark: String) throws {
        func read(opened: String) throws -> Organisation? {
            try OrganisationFile(Self.row.replacing("1AA,20100101", with: "1AA,\(opened)"))
                .organisations["FA001"]
        }
        #expect(try read(opened: mark) == read(opened: ""))
        #expect(try read(opened: mark) != read(opened: "20100101"))
        #expect(throws: ServiceError.self) { try read(opened: mark + "?") }
    }

    @Test func anOutdatedListOnlyWarnsOfAnUnknownCode() throws {
        let directory = stored(try OrganisationFile(Self.row))
        let refusals: [Bool?] = [61, 62].map { (days: UInt64) in
            OrganisationUse("FA002", as: .dispenser).finding(
                in: directory, at: days * 86_400_000_000)?.isRefusal
        }
        #expect(refusals == [true, false])
    }
}
