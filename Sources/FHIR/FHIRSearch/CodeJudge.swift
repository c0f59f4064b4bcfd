import Primitives

/// The set of codes behind one value of `:in`, `:not-in`, `:below` or `:above`. It tests a code without listing the set.
package final class CodeJudge {
    package enum Question {
        case valueSet(String)
        case below(system: String, code: String)
        case above(system: String, code: String)
    }

    /// `doubt` says why the terminology cannot be sure.
    package typealias Verdict = (isMember: Bool, doubt: String?)

    /// A judge that can doubt a code of SNOMED CT or dm+d has `.release`.
    package enum Doubts { case never, possible, release }

    private let judge: (_ system: String, _ code: String) throws -> Verdict
    /// All members, if they are few.
    private let members: [(system: String, code: String)]?
    let doubts: Doubts
    private var hasDoubted: Bool = false
    /// Tests of terms and values cannot throw, so they pass the code, and the test of its resource throws this.
    private(set) var failure: (any Error)?

    package init(
        members: [(system: String, code: String)]?, doubts: Doubts,
        judge: @escaping (_ system: String, _ code: String) throws -> Verdict
    ) {
        (self.members, self.doubts, self.judge) = (members, doubts, judge)
    }

    /// Whether a search that has run to its end may have passed a doubtful code. The terms of a few members lead past
    /// all other codes.
    var mayHavePassedDoubt: Bool { doubts != .never && (hasDoubted || members != nil) }

    func verdict(on value: ElementValue) -> Verdict {
        guard case .token(let system, let code) = value else { return (false, nil) }
        do {
            let verdict: Verdict = try judge(system, code)
            if verdict.doubt != nil { hasDoubted = true }
            return verdict
        } catch {
            failure = failure ?? error
            return (true, "")
        }
    }

    /// The terms of a parameter whose code passes a test.
    func filter(_ id: Bytes, _ passes: @escaping (Verdict) -> Bool) -> TermFilter {
        .scan(id, .token) { [self] term in
            let code: ArraySlice<UInt8> = term.prefix { $0 != 0 }
            let system = String(decoding: term.dropFirst(code.count + 1), as: UTF8.self)
            return passes(
                verdict(on: .token(system: system, code: String(decoding: code, as: UTF8.self))))
        }
    }

    func test(_ id: Bytes) -> ValueTest {
        let terms: [TermFilter]? = members?.map {
            .exact(Term.make(id, .token, $0.code.utf8, $0.system))
        }
        return ValueTest(
            matches: { [self] in verdict(on: $0).isMember },
            filters: terms ?? [filter(id, \.isMember)],
            judges: [self])
    }
}

/// The terminology of a view's base.
package protocol ViewTerminology: AnyObject {
    func judge(_ question: CodeJudge.Question, in view: SearchView) throws -> CodeJudge
}
