/// The functions, except `is()`, `as()` and `ofType()`, whose argument is a type.
enum Function: String, Sendable {
    case `where`, select, `repeat`, all, exists, aggregate, iif, trace
    case empty, not, allTrue, anyTrue, allFalse, anyFalse, count, distinct, isDistinct
    case single, first, last, tail, skip, take, children, descendants, type, now, today, timeOfDay
    case subsetOf, supersetOf, intersect, exclude, union, combine
    case toBoolean, toInteger, toDecimal, toString, toDate, toDateTime, toTime, toQuantity
    case convertsToBoolean, convertsToInteger, convertsToDecimal, convertsToString
    case convertsToDate, convertsToDateTime, convertsToTime, convertsToQuantity
    case indexOf, substring, startsWith, endsWith, contains, upper, lower, replace, length, toChars
    case matches, replaceMatches
    case abs, ceiling, exp, floor, ln, log, power, round, sqrt, truncate
    case `extension`, hasExtension, hasValue, getValue, resolve, checkModifiers
    case memberOf, conformsTo, htmlChecks, subsumes, subsumedBy
    // Newer than FHIRPath 2.0.0, but used by published R4 profiles.
    case matchesFull, trim, split, join, comparable
    // Only in a view.
    case getResourceKey, getReferenceKey, lowBoundary, highBoundary
    // Only in a view, and our own.
    case getCurrentNhsNumber, getPseudonym

    enum Group { case iteration, collection, set, conversion, string, math, fhir, view }

    var group: Group {
        switch self {
        case .where, .select, .repeat, .all, .exists, .aggregate, .iif, .trace: .iteration
        case .empty, .not, .allTrue, .anyTrue, .allFalse, .anyFalse, .count, .single, .first, .last,
            .tail, .skip, .take, .children, .descendants, .type, .now, .today, .timeOfDay:
            .collection
        case .distinct, .isDistinct, .subsetOf, .supersetOf, .intersect, .exclude, .union, .combine:
            .set
        case .toBoolean, .toInteger, .toDecimal, .toString, .toDate, .toDateTime, .toTime,
            .toQuantity, .convertsToBoolean, .convertsToInteger, .convertsToDecimal,
            .convertsToString, .convertsToDate, .convertsToDateTime, .convertsToTime,
            .convertsToQuantity:
            .conversion
        case .indexOf, .substring, .startsWith, .endsWith, .contains, .upper, .lower, .replace,
            .length, .toChars, .matches, .replaceMatches, .matchesFull, .trim, .split, .join:
            .string
        case .abs, .ceiling, .exp, .floor, .ln, .log, .power, .round, .sqrt, .truncate, .comparable:
            .math
        case .extension, .hasExtension, .hasValue, .getValue, .resolve, .checkModifiers, .memberOf,
            .conformsTo, .htmlChecks, .subsumes, .subsumedBy:
            .fhir
        case .getResourceKey, .getReferenceKey, .lowBoundary, .highBoundary, .getCurrentNhsNumber,
            .getPseudonym:
            .view
        }
    }

    var argumentCounts: ClosedRange<Int> {
        switch self {
        case .where, .select, .repeat, .all, .skip, .take, .subsetOf, .supersetOf, .intersect,
            .exclude, .union, .combine, .indexOf, .startsWith, .endsWith, .contains, .matches,
            .matchesFull, .split, .log, .power, .comparable, .extension, .hasExtension, .memberOf,
            .conformsTo, .subsumes, .subsumedBy:
            1...1
        case .exists, .toQuantity, .convertsToQuantity, .round, .join, .checkModifiers: 0...1
        case .getReferenceKey, .lowBoundary, .highBoundary: 0...1
        case .aggregate, .trace, .substring: 1...2
        case .replace, .replaceMatches: 2...2
        case .iif: 2...3
        default: 0...0
        }
    }

    /// The target of a conversion function, and whether the function only tests the conversion.
    var conversion: (target: SystemType, isTest: Bool)? {
        switch self {
        case .toBoolean, .convertsToBoolean: (.boolean, self != .toBoolean)
        case .toInteger, .convertsToInteger: (.integer, self != .toInteger)
        case .toDecimal, .convertsToDecimal: (.decimal, self != .toDecimal)
        case .toString, .convertsToString: (.string, self != .toString)
        case .toDate, .convertsToDate: (.date, self != .toDate)
        case .toDateTime, .convertsToDateTime: (.dateTime, self != .toDateTime)
        case .toTime, .convertsToTime: (.time, self != .toTime)
        case .toQuantity, .convertsToQuantity: (.quantity, self != .toQuantity)
        default: nil
        }
    }
}
