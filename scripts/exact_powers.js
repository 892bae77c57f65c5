// A lint rule against fractional powers. Their last bit differs between versions of V8, so a seed of the
// simulator would have different traces. The rule sees only the expression itself, and not the values of
// variables. test/sim/runtimes.long.test.ts compares whole traces.

const isMath = (node, name) => node.object?.name === 'Math' && name.test(node.property.name);

function looksFractional(node) {
  switch (node.type) {
    case 'Literal':
      return typeof node.value === 'number' && !Number.isInteger(node.value);
    case 'UnaryExpression':
      return looksFractional(node.argument);
    case 'BinaryExpression':
      return node.operator === '/' || looksFractional(node.left) || looksFractional(node.right);
    case 'CallExpression':
      if (isMath(node.callee, /^(floor|ceil|round|trunc)$/)) return false;
      return node.callee.property?.name === 'random' || node.arguments.some(looksFractional);
    default:
      return isMath(node, /^[A-Z]/);
  }
}

const message = 'A fractional power differs between versions of Node.js. Use Math.exp() or Math.sqrt().';

export const exactPowers = {
  create(context) {
    const check = (node, operands) => {
      if (operands.some(looksFractional)) context.report({ node, message });
    };
    return {
      '[operator="**"], [operator="**="]': (node) => check(node, [node.left, node.right]),
      'CallExpression[callee.object.name="Math"][callee.property.name="pow"]': (node) => check(node, node.arguments),
    };
  },
};
