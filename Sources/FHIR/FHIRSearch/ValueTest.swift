import FHIRCore
import FHIRSchema
import FHIRValidation
import Primitives

/// One value of a search parameter, as a test of an element's value and as the terms that lead to its matches.
struct ValueTest {
    var matches: (ElementValue) -> Bool
    /// A resource with a matching value has a term in one of these. nil if the index cannot help.
    var filters: [TermFilter]?
    /// The sets of codes that it tests.
    var judges: [CodeJudge] = []

    static func any(of tests: [ValueTest]) -> ValueTest {
        ValueTest(
            matches: { value in tests.contains { $0.matches(value) } },
            filters: tests.contains { $0.filters == nil }
                ? nil : tests.flatMap { $0.filters ?? [] },
            judges: tests.flatMap(\.judges)
        )
    }

    /// The same test, for terms that do not prove a match.
    var inexact: ValueTest {
        ValueTest(
            matches: matches,
            filters: filters?.map { TermFilter(range: $0.range, accepts: $0.accepts) })
    }
}

/// Parses the values of one parameter (R4 "Search", "Search Parameter Types"). Texts still have their escapes.
struct ValueParser {
    var name: String
    var id: Bytes
    /// The URLs under which a reference is local.
    var bases: [String]
    /// For the prefix `ap`.
    var now: Int64
    var targets: [String] = []
    var isBoolean = false
    var names = NameMatching.words
    var zone = LocalZone.utc
    var hasLocalDateTerms = true
    /// The terms of its identifiers may end with a `TaskQueue.Mark`.
    var queueSystem: String?

    func invalid(_ reason: String) -> SearchError { .invalid(name, reason) }

    func parse(_ text: String, as kind: Parameter.Kind, _ modifier: String?) throws(SearchError)
        -> ValueTest
    {
        guard !text.isEmpty else { throw invalid("a value is empty") }
        guard !text.utf8.contains(0) else { throw invalid("a value contains U+0000") }
        switch (kind, modifier) {
        case (.string, nil), (.string, "exact"), (.string, "contains"):
            return try string(SearchValue.unescape(text), modifier)
        case (.token, nil):
            guard !isBoolean || ["true", "false"].contains(parts(text).last) else {
                throw invalid("it takes true or false")
            }
            return try token(text)
        case (.token, "text"): return try display(SearchValue.unescape(text))
        case (.token, "of-type"): return try typedIdentifier(text)
        case (.reference, nil): return try reference(text, type: nil)
        case (.reference, "identifier"): return try token(text, ofReference: true)
        case (.reference, let type?) where ResourceType.exists(type):
            guard targets.isEmpty || targets.contains(type) else {
                throw invalid("it cannot refer to \(type)")
            }
            return try reference(text, type: type)
        case (.uri, nil), (.uri, "below"), (.uri, "above"): return uri(text, modifier)
        case (.date, nil): return try date(text).test(id)
        case (.number, nil): return try number(text)
        case (.quantity, nil): return try quantity(text)
        case (.special, nil): return try near(text)
        default: throw .unsupported(modifier ?? "", of: name)
        }
    }

    func parts(_ text: String) -> [String] {
        SearchValue.split(text, at: "|").map(SearchValue.unescape)
    }

    // MARK: Tokens

    /// - Parameters:
    ///   - system: nil for any, and empty for none.
    ///   - code: nil for any.
    func token(system: String?, code: String?, ofReference: Bool = false) -> ValueTest {
        let tag: Term.Tag = ofReference ? .identifier : .token
        let filter: TermFilter =
            switch (system, code) {
            case (let system?, let code?) where system == queueSystem:
                .prefix(Term.make(id, tag, code.utf8, system), isExact: false)
            case (let system?, let code?): .exact(Term.make(id, tag, code.utf8, system))
            case (nil, let code?): .prefix(Term.make(id, tag, code.utf8, ""))
            case (let system, nil):
                .scan(id, tag) { [queueSystem] in
                    let (found, wanted) = ($0.drop { $0 != 0 }.dropFirst(), system ?? "")
                    return wanted == queueSystem
                        ? found.starts(with: wanted.utf8) : found.elementsEqual(wanted.utf8)
                }
            }
        return ValueTest(
            matches: { value in
                switch value {
                case .token(let foundSystem, let found) where !ofReference,
                    .identifier(let foundSystem, let found) where ofReference:
                    system.map { $0.utf8.elementsEqual(foundSystem.utf8) } != false
                        && code.map { $0.utf8.elementsEqual(found.utf8) } != false
                default: false
                }
            }, filters: [filter])
    }

    private func token(_ text: String, ofReference: Bool = false) throws(SearchError) -> ValueTest {
        let parts = parts(text)
        guard parts.count <= 2 else { throw invalid("a token has at most one '|'") }
        guard parts != ["", ""] else { throw invalid("'|' with neither system nor value") }
        let code = parts[parts.count - 1]
        return token(
            system: parts.count == 2 ? parts[0] : nil, code: code.isEmpty ? nil : code,
            ofReference: ofReference)
    }

    private func typedIdentifier(_ text: String) throws(SearchError) -> ValueTest {
        let parts = parts(text)
        guard parts.count == 3, !parts.contains("") else {
            throw invalid(":of-type takes system|code|value")
        }
        var test = token(system: nil, code: parts[2]).inexact
        test.matches = {
            if case .typedIdentifier(let system, let code, let value) = $0 {
                [system, code, value] == parts
            } else {
                false
            }
        }
        return test
    }

    // MARK: References and URIs

    /// A reference to this server, in relative or absolute form.
    func local(_ target: LocalReference) -> ValueTest {
        let urls = bases.map { url("\($0)/\(target.type)/\(target.id)", version: target.version) }
        return .any(of: [relative(target)] + urls)
    }

    func relative(_ target: LocalReference) -> ValueTest {
        ValueTest(
            matches: {
                guard case .reference(let found) = $0 else { return false }
                return found.id == target.id && found.type == target.type
                    && (target.version == nil || target.version == found.version)
            },
            filters: [
                .exact(
                    Term.make(id, .reference, target.id.utf8, target.type),
                    isExact: target.version == nil)
            ])
    }

    /// - Parameter version: nil for any.
    func url(_ url: String, version: String?) -> ValueTest {
        let term = Term.make(id, .url, url.utf8, version ?? "")
        return ValueTest(
            matches: {
                guard case .url(let found, let foundVersion) = $0 else { return false }
                return found.utf8.elementsEqual(url.utf8)
                    && (version == nil || version == foundVersion)
            }, filters: [version == nil ? .prefix(term) : .exact(term)])
    }

    /// `:below` and `:above` of a canonical's version (R4 "Search", "References and Versions"): 1.2 is below 1.
    func versions(of canonical: String, _ wanted: String, isBelow: Bool) -> ValueTest {
        var test = url(canonical, version: nil).inexact
        test.matches = {
            guard case .url(canonical, let version?) = $0 else { return false }
            let (longer, shorter) = isBelow ? (version, wanted) : (wanted, version)
            return longer == shorter || longer.hasPrefix(shorter + ".")
        }
        return test
    }

    private func reference(_ escaped: String, type: String?) throws(SearchError) -> ValueTest {
        let text = SearchValue.unescape(escaped)
        if ResourceID.isValid(text) {
            if let type { return local(LocalReference(type: type, id: text)) }
            let relative = ValueTest(
                matches: { if case .reference(let found) = $0 { found.id == text } else { false } },
                filters: [.prefix(Term.make(id, .reference, text.utf8, ""))])
            let types = targets.isEmpty ? ResourceType.all : targets
            let urls = bases.flatMap { base in types.map { "\(base)/\($0)/\(text)" } }
            return .any(of: [relative] + urls.map { url($0, version: nil) })
        }
        let target = ReferenceTarget(bases.path(of: text) ?? text)
        if let type, let named = target.type, named != type {
            throw invalid("the value does not name a \(type)")
        }
        switch target {
        case .relative(let type, let id, let version):
            return local(LocalReference(type: type, id: id, version: version))
        case .absolute(let base, let type, let id, let version):
            return url("\(base)\(type)/\(id)", version: version)
        // A canonical URL may be under this base.
        case .opaque,
            .malformed where ReferenceTarget(text) == .opaque && text.contains("|"):
            let parts = parts(escaped)
            return url(parts[0], version: parts.count > 1 && parts[1] != "" ? parts[1] : nil)
        case .contained, .conditional, .malformed:
            throw invalid("a reference is an id, Type/id or an absolute URL")
        }
    }

    private func uri(_ escaped: String, _ modifier: String?) -> ValueTest {
        let (text, parts) = (SearchValue.unescape(escaped), parts(escaped))
        func test(_ filter: TermFilter, _ matches: @escaping (String) -> Bool) -> ValueTest {
            ValueTest(
                matches: { if case .url(let found, _) = $0 { matches(found) } else { false } },
                filters: [filter])
        }
        switch modifier {
        case _? where parts.count == 2 && parts[1] != "":
            let related = versions(of: parts[0], parts[1], isBelow: modifier == "below")
            // Other URIs may have a bar of their own.
            let whole = uri(SearchValue.split(escaped, at: "|").joined(separator: "\\|"), modifier)
            let literal = ValueTest(
                matches: {
                    guard case .url(let found, _) = $0 else { return false }
                    return found.contains("|") && whole.matches($0)
                }, filters: whole.filters)
            return .any(of: [related, literal])
        case "below":
            return test(.prefix(Term.make(id, .url, text.utf8))) { $0.utf8.starts(with: text.utf8) }
        case "above":
            return test(.scan(id, .url) { text.utf8.starts(with: $0.prefix { $0 != 0 }) }) {
                text.utf8.starts(with: $0.utf8)
            }
        default:
            let whole = url(text, version: nil)
            return parts.count == 2 && parts[1] != ""
                ? .any(of: [whole, url(parts[0], version: parts[1])]) : whole
        }
    }
}
