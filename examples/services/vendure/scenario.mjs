const post = (json) => ({ method: "POST", json });
export default {
  async setup({ client }) {
    const send = client();
    const mutate = (text) => send("/admin-api", post({ query: `mutation { ${text} { __typename } }` }));
    await mutate('login(username: "superadmin", password: "superadmin")');
    await mutate('createCustomer(input: {emailAddress: "ann@example.com", firstName: "Ann", lastName: "Lee"})');
    await mutate('createCustomerGroup(input: {name: "regulars"})');
    return mutate;
  },
  actions: {
    customer: (mutate) =>
      mutate('createCustomer(input: {emailAddress: "bob@example.com", firstName: "Bob", lastName: "Lee"})'),
    join: (mutate) => mutate("addCustomersToGroup(customerGroupId: 1, customerIds: [1])"),
    product: (mutate) =>
      mutate('createProduct(input: {translations: [{languageCode: en, name: "Tea", slug: "tea", description: ""}]})'),
  },
};
