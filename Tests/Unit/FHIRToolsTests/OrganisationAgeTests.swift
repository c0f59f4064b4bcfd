import JSON
import NHSRecords
import Primitives
import Testing

/// The age of ODS's files. Every import is on a fixed day.
struct OrganisationAgeTests {
    private typealias Imported = (
        list: OrganisationList, counts: OrganisationList.Counts, stepBack: String?
    )

    private static let today = "2026-04-20"
    private let empty = OrganisationList(.practice)
    private let old = national(of: "20180301")
    private let current = national(of: "20260410") + rows(5_000..<5_050, opened: "20260410")

    private static func rows(
        _ numbers: Range<Int>, opened: String = "19740401", closed: String = "",
        status: String = "A"
    ) -> [String] {
        numbers.map {
            "A\(10_000 + $0),SITE,Y63,QWO,1 ROAD,,,,,LS1 1AA,\(opened),\(closed),\(status),B,15F,\(opened)"
        }
    }

    /// 1,200 practices, of which the last 20 opened on the day.
    private static func national(of day: String) -> [String] {
        rows(0..<1_180) + rows(1_180..<1_200, opened: day)
    }

    /// The list is read back from its records.
    private func load(
        _ rows: [String], into list: OrganisationList, isComplete: Bool = true,
        on day: String = Self.today, asRelease4: Bool = false
    ) throws -> Imported {
        let file = try OrganisationFile(rows.map { $0 + "\n" }.joined())
        let (new, counts, stepBack) = list.importing(
            file, isComplete: isComplete, replaces: false, at: day + "T12:00:00.000Z")
        var records: [Bytes: Bytes] = [:]
        for (key, value) in (new ?? list).records {
            records[key] = (asRelease4 ? value.with("dated", JSONValue?.none) : value).serialized()
        }
        return (try #require(OrganisationList(.practice, records: records)), counts, stepBack)
    }

    /// `today` is day 20,563 since 1970.
    private func state(_ list: OrganisationList, daysLater: UInt64 = 0) -> String {
        list.state(at: (20_563 + daysLater) * 86_400_000_000)
    }

    private func closing(_ count: Int, on day: String, in file: [String]) -> [String] {
        Self.rows(0..<count, closed: day, status: "INACTIVE") + file.dropFirst(count)
    }

    @Test func theStateFollowsTheContent() throws {
        #expect(try state(load(old, into: empty).list) == "outdated")
        let list = try load(current, into: empty).list
        #expect(list.dated == "2026-04-10")
        #expect(state(list, daysLater: 51) == "complete")
        #expect(state(list, daysLater: 52) == "outdated")
    }

    @Test func plansAndMistakesDoNotDateAFile() throws {
        let additions: [[String]] = [
            Self.rows(2_000..<2_001, opened: "20260401"),
            Self.rows(2_000..<2_050, opened: "20810301"),
            Self.rows(2_000..<2_050, closed: "99990101", status: "C"),
            Self.rows(2_000..<2_050, closed: "20260331", status: "ACTIVE"),
        ]
        for rows in additions {
            #expect(try load(old + rows, into: empty).list.dated == "2018-03-01", "\(rows[0])")
        }
        let large = Self.rows(2_000..<14_000) + Self.rows(14_000..<14_009, opened: "20260401")
        #expect(try load(old + large, into: empty).list.dated == "2018-03-01")
    }

    @Test func aLargeStepBackIsReportedAndOutdatesTheList() throws {
        let list = try load(closing(30, on: "20220630", in: current), into: empty).list
        for isComplete in [true, false] {
            let back = try load(old, into: list, isComplete: isComplete)
            let text = try #require(back.stepBack)
            #expect(text.contains("2018-03-01") && text.contains("reopen: 30 (A10000, "))
            #expect(text.contains(isComplete ? "2026-04-10" : "2022-06-30"))
            #expect(state(back.list) == "outdated")
            let forward = try load(closing(30, on: "20220630", in: current), into: back.list)
            #expect(forward.stepBack == nil && forward.counts.closed == 30)
            #expect(state(forward.list) == "complete")
        }
    }

    @Test(arguments: [("20260310", 100, false), ("20260309", 1, true), ("20260410", 101, true)])
    func aSmallStepBackIsOnlyCounted(day: String, reopened: Int, isRefused: Bool) throws {
        let list = try load(closing(reopened, on: "20260331", in: current), into: empty).list
        let back = try load(Self.national(of: day), into: list)
        #expect(back.counts.reopened.count == reopened && (back.stepBack != nil) == isRefused)
    }

    @Test func anExtractNeedsANewerRowToOpenOrClose() throws {
        let stored: [String] =
            Self.rows(0..<1, closed: "20200331", status: "C")
            + Self.rows(1..<2, opened: "20240101") + Self.rows(2..<3, status: "C")
            + Self.rows(3..<4, closed: "20260501", status: "C")
        let list = try load(stored, into: empty).list
        let cases: [(rows: [String], isRefused: Bool, reopened: Int)] = [
            (Self.rows(0..<1), true, 1), (Self.rows(0..<1, status: "DORMANT"), true, 1),
            (Self.rows(0..<1, opened: "20810301"), true, 1),
            (Self.rows(0..<1, closed: "99990101", status: "C"), true, 1),
            (Self.rows(0..<1, opened: "20200401"), false, 1),
            (Self.rows(1..<2, closed: "20200331", status: "C"), true, 0),
            (Self.rows(1..<2, opened: "20240101", status: "C"), false, 0),
            (Self.rows(2..<3), true, 1), (Self.rows(3..<4), true, 1), (Self.rows(4..<5), false, 0),
        ]
        for (rows, isRefused, reopened) in cases {
            let result = try load(rows, into: list, isComplete: false)
            #expect((result.stepBack != nil) == isRefused, "\(rows)")
            #expect(result.counts.reopened.count == reopened, "\(rows)")
        }
    }

    @Test func aSmallFileNeitherAgesNorRenewsAList() throws {
        let (aged, fresh) = (Self.rows(3_000..<3_020), Self.rows(3_000..<3_020, opened: "20260419"))
        #expect(try state(load(aged, into: empty).list) == "complete")
        for isComplete in [true, false] {
            let first = try load(fresh, into: load(old, into: empty).list, isComplete: isComplete)
            #expect(state(first.list) == "outdated")
            let second = try load(
                aged, into: load(current, into: empty).list, isComplete: isComplete)
            #expect(second.stepBack == nil && state(second.list) == "complete")
        }
    }

    @Test func aListOfRelease4IsDatedByItsLatestImports() throws {
        let good = try load(current, into: empty, on: "2026-04-18", asRelease4: true).list
        #expect(good.dated == "2026-04-10")
        #expect(try load(old, into: good).stepBack != nil)
        // The old file leaves the practices of 2026 in the list, and an extract adds more.
        let renamed: [String] = old.map { $0.replacing("SITE", with: "FORMER") }
        let bad = try load(renamed, into: good, on: "2026-04-19", asRelease4: true).list
        let extended = try load(
            Self.rows(3_000..<3_020, opened: "20260419"), into: bad, isComplete: false,
            asRelease4: true)
        #expect([bad.dated, extended.list.dated] == ["2018-03-01", "2018-03-01"])
    }
}
