import FHIRPath
import FHIRSchema
import FHIRTerminology
import FHIRValidation
import JSON

/// The result of a test that missing definitions can leave open.
enum Verdict {
    case yes, no, unknown

    init(_ holds: Bool) { self = holds ? .yes : .no }

    /// `yes` if one item gives it, otherwise `unknown` if one gives that.
    static func any<Item>(_ items: [Item], _ test: (Item) throws -> Verdict) rethrows -> Verdict {
        var result = Verdict.no
        for item in items {
            let verdict = try test(item)
            if verdict == .yes { return .yes }
            if verdict == .unknown { result = .unknown }
        }
        return result
    }

    static func all<Item>(_ items: [Item], _ test: (Item) throws -> Verdict) rethrows -> Verdict {
        try any(items) { try test($0).negated }.negated
    }

    var negated: Verdict { self == .unknown ? .unknown : Verdict(self == .no) }
}

/// The state of one validation. Its extensions in the other files hold the checks.
final class Checker {
    /// Ends the validation at a limit.
    struct Stop: Error {
        let message: String
    }

    struct Findings {
        var errors: [ValidationIssue] = []
        var warnings: [ValidationIssue] = []
        /// An item is checked against its element and against its slice, which share rules.
        var seen: Set<[String]> = []
        /// A rule that could have given an error was not checked.
        var isIncomplete = false
    }

    let profiles: Profiles
    let terminology: Terminology
    let now: Temporal?
    let budget: ValidationBudget
    var findings = Findings()
    /// The resource does not claim the profiles that are applied.
    var isImplied = false
    /// As in `ProfileValidator`, for the rule that is being checked.
    var needsRelease: Bool = false
    /// The entries of each Bundle by `fullUrl`, and the contained resources of each resource.
    var referenceIndexes: [String: [String: FHIRNode]] = [:]
    /// The Questionnaires among the entries of each Bundle.
    var bundledQuestionnaires: [String: [JSONValue]] = [:]
    /// The profiles being applied, outermost first.
    private var active: [(profile: Profile, node: FHIRNode)] = []
    private var trials = 0
    private var depth = 0
    private var steps = 0

    init(profiles: Profiles, terminology: Terminology, now: Temporal?, budget: ValidationBudget) {
        var metered = terminology
        metered.charge = { try Checker.charge($0, to: budget) }
        self.profiles = profiles
        self.terminology = metered
        self.now = now
        self.budget = budget
    }

    private static func charge(_ count: Int, to budget: ValidationBudget) throws {
        budget.charge(count)
        if budget.isExhausted { throw Stop(message: budget.exhaustedMessage) }
    }

    func charge(_ count: Int = 1) throws {
        try Self.charge(count, to: budget)
        steps += count
        if steps > ProfileLimits.stepsMax {
            throw Stop(
                message: "Checking profiles takes more than \(ProfileLimits.stepsMax) steps. "
                    + "Send less at once.")
        }
        if trials == 0, findings.errors.count >= ResourceValidator.issuesMax {
            throw Stop(
                message: "Only the first \(ResourceValidator.issuesMax) errors are listed. "
                    + "Fix them and try again.")
        }
    }

    /// Bounds recursion. `levels` is greater for a call that uses much stack.
    func nested<Value>(levels: Int = 1, _ body: () throws -> Value) throws -> Value {
        try charge()
        depth += levels
        defer { depth -= levels }
        guard depth <= ProfileLimits.checkDepthMax else {
            throw Stop(
                message: "Elements and their profiles nest more than "
                    + "\(ProfileLimits.checkDepthMax) levels deep.")
        }
        return try body()
    }

    func report(
        _ code: ValidationIssue.Code, severity: ValidationIssue.Severity = .error,
        at node: FHIRNode, child: String? = nil, _ message: @autoclosure () -> String
    ) {
        let isError = severity == .error
        guard (isError ? findings.errors : findings.warnings).count < ResourceValidator.issuesMax
        else { return }
        let location = node.issueLocation + (child.map { "." + $0 } ?? "")
        let text = message()
        guard findings.seen.insert([location, text]).inserted else { return }
        let origin = active.last.map { " Defined by \($0.profile.url)." } ?? ""
        let issue = ValidationIssue(severity, code, at: location, text + origin)
        if isError { findings.errors.append(issue) } else { findings.warnings.append(issue) }
    }

    /// Warns of a rule that could not be checked.
    func skip(_ code: ValidationIssue.Code, at node: FHIRNode, _ message: @autoclosure () -> String)
    {
        findings.isIncomplete = true
        report(code, severity: .warning, at: node, message())
    }

    /// Runs a check. If it can give only a warning, it goes on without the release.
    func testing<Value>(givesError: Bool, _ body: () throws -> Value) rethrows -> Value {
        let outer: Bool = needsRelease
        needsRelease = outer && givesError
        defer { needsRelease = outer }
        return try body()
    }

    /// Runs checks without reporting their issues.
    func trial(_ body: () throws -> Void) rethrows -> Verdict {
        let saved = findings
        findings = Findings()
        trials += 1
        defer {
            findings = saved
            trials -= 1
        }
        try body()
        return !findings.errors.isEmpty ? .no : findings.isIncomplete ? .unknown : .yes
    }

    /// The profile; nil if it is not loaded or cannot be compiled.
    func available(_ url: String) throws -> Profile? {
        try charge()
        do {
            return try profiles.profile(url)
        } catch is ProfileError {
            return nil
        }
    }

    /// Like `available`, but reports why there is no profile.
    func load(
        _ url: String, for node: FHIRNode, severity: ValidationIssue.Severity = .warning
    ) throws -> Profile? {
        try charge()
        do {
            if let profile = try profiles.profile(url) { return profile }
            report(
                .notFound, severity: severity, at: node,
                "The definition \(excerpt(url)) is not loaded, so its rules were not checked.")
        } catch let error as ProfileError {
            report(.processing, severity: severity, at: node, "Cannot use \(error).")
        }
        findings.isIncomplete = true
        return nil
    }

    func conforms(_ node: FHIRNode, to url: String) throws -> Verdict {
        guard let profile = try available(url) else { return .unknown }
        return try trial { try check(node, against: profile) }
    }

    func check(_ node: FHIRNode, against profile: Profile) throws {
        guard node.type.isSubtype(of: profile.type) else {
            return report(
                .structure, at: node,
                "The profile \(profile.url) is for \(profile.type.name), not \(node.type.code).")
        }
        // References can form a cycle. The outer check of the same pair decides.
        let isActive = active.contains {
            $0.profile.url == profile.url && $0.node.location == node.location
        }
        guard !isActive else { return }
        active.append((profile, node))
        defer { active.removeLast() }
        try check(node, against: profile.root)
    }
}
